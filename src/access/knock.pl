# See knock.sh.

use Socket qw(:DEFAULT getaddrinfo AI_NUMERICHOST);
my ($nonblocking, $tcp, $defer_accept) = (2048, 6, 9);
my %open;
sub answer { syswrite STDOUT, "$_[0] " . ($! ? "$!" : "ok") . "\n" }

syswrite STDOUT, "ready\n";
for (<STDIN>) {
  my ($ticket, $address, $port) = split;
  my (undef, $to) = getaddrinfo $address, $port, { flags => AI_NUMERICHOST };
  my $socket;
  socket($socket, $to->{family}, SOCK_STREAM | $nonblocking, 0)
    && setsockopt($socket, $tcp, $defer_accept, 1)
    && setsockopt($socket, SOL_SOCKET, SO_LINGER, pack "ii", 1, 0)
    && (connect($socket, $to->{addr}) || $! == 115) ? $open{$ticket} = $socket : answer $ticket;
}
while (%open) {
  my $out = "";
  vec($out, fileno $_, 1) = 1 for values %open;
  select(undef, $out, undef, undef) > 0 or next;
  for my $ticket (grep { vec $out, fileno $open{$_}, 1 } keys %open) {
    my $error = unpack "i", getsockopt $open{$ticket}, SOL_SOCKET, SO_ERROR;
    close delete $open{$ticket};
    $! = $error;
    answer $ticket;
  }
}
