# Addresses of both families, for other awk programs. BusyBox's awk may have no powers, and no awk has 128 bits.

BEGIN {
  for (octet = 0; octet < 256; octet++) {
    for (weight = 128; weight >= 1; weight /= 2) bits_of_byte[octet] = bits_of_byte[octet] int(octet / weight) % 2
    byte_of_hex[sprintf("%02x", octet)] = octet
  }
}

# Fills `byte`, and returns how many there are.
function split_bytes(address, byte,   group, total, i, n, zeros, hex) {
  if (!index(address, ":")) return split(address, byte, ".")
  sub(/^::/, "0::", address); sub(/::$/, "::0", address)
  total = split(address, group, ":")
  for (i = 1; i <= total; i++) for (zeros = group[i] == "" ? 9 - total : 1; zeros > 0; zeros--) {
    hex = substr("0000" group[i], length(group[i]) + 1)
    byte[++n] = byte_of_hex[substr(hex, 1, 2)]; byte[++n] = byte_of_hex[substr(hex, 3)]
  }
  return n
}

# The family's mark, and then the bits. Those of an address begin with those of each range that has it.
function bits(cidr,   part, byte, total, i, text) {
  split(cidr, part, "/")
  total = split_bytes(part[1], byte)
  text = total == 4 ? "a" : "b"
  for (i = 1; i <= total; i++) text = text bits_of_byte[byte[i] + 0]
  return 2 in part ? substr(text, 1, part[2] + 1) : text
}
