# shellcheck shell=sh
# Builds a variant of the common root file system: a copy with more packages. Runs under a lock, as the first process of
# mount and PID namespaces of its own.
# $1 its folder   $2 folder of the cache   $3 the common root   $4 packages, separated by spaces; then the recipes.

[ -d "$1" ] && exit 0
variant=$1 root=$1.partial cache=$2 common=$3 packages=$4
shift 4
umask 022
exec >"$cache/build.log" 2>&1
rm -rf "$cache"/*.partial
cp -a --reflink=auto "$common" "$root"
# Without /sys, and with a /proc that they can't write, the packages' scripts can't change this machine's kernel.
mount -t proc -o ro proc "$root/proc"
printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
chmod 0755 "$root/usr/sbin/policy-rc.d"
# This machine's apt knows the way to the mirror.
mkdir -p "$root/run/apt/lists/partial" "$root/run/apt/cache"
cat > "$root/run/apt/apt.conf" <<END
Dir::Etc::sourcelist "$root/etc/apt/sources.list";
Dir::Etc::sourceparts "-";
Dir::Etc::preferences "-";
Dir::Etc::preferencesparts "-";
Dir::Etc::trustedparts "$root/etc/apt/trusted.gpg.d";
Dir::State::lists "$root/run/apt/lists";
Dir::State::status "$root/var/lib/dpkg/status";
Dir::Cache "$root/run/apt/cache";
APT::Install-Recommends "false";
APT::Sandbox::User "root";
#clear APT::Default-Release;
#clear APT::Update;
END
apt-get -c "$root/run/apt/apt.conf" -q --error-on=any update
# shellcheck disable=SC2086 # they are several words
apt-get -c "$root/run/apt/apt.conf" -q -y --download-only install $packages
inside() { unshare --net --uts chroot "$root" env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "$@"; }
# shellcheck disable=SC2086
inside apt-get -q -y --no-download --no-install-recommends -o Dir::State::lists=/run/apt/lists -o Dir::Cache=/run/apt/cache \
  -o Dpkg::Options::=--force-unsafe-io install $packages
rm -rf "$root/run/apt" "$root/usr/sbin/policy-rc.d" "$root/etc/machine-id" "$root/var/log/apt" "$root"/var/log/*.log
for recipe in "$@"; do inside sh -eu -c "$recipe"; done
umount "$root/proc"
mv "$root" "$variant"
