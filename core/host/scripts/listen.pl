# See listen.sh. Listens on IPv6 and IPv4 if the kernel has both, as Java does. 41 and 26 are IPPROTO_IPV6 and IPV6_V6ONLY.
use Socket; $| = 1; my (@all, @got); vec($wanted, 0, 1) = 1;
for my $port (@ARGV) {
  my $s; my $v6 = socket($s, 10, SOCK_STREAM, 0);
  $v6 ? setsockopt($s, 41, 26, 0) : socket($s, AF_INET, SOCK_STREAM, 0);
  setsockopt($s, SOL_SOCKET, SO_REUSEADDR, 1);
  bind($s, $v6 ? pack("S n x24", 10, $port) : pack_sockaddr_in($port, INADDR_ANY)) && listen($s, 64) or next;
  push @all, $s; push @got, $port; vec($wanted, fileno $s, 1) = 1;
}
print "listening @got\n";
for (my $end = time + 30; time < $end; ) {
  select(my $ready = $wanted, undef, undef, 1) > 0 or next;
  if (vec($ready, 0, 1)) { sysread(STDIN, my $dots, 64) or last; $end = time + 30 }
  vec($ready, fileno $_, 1) && accept(my $client, $_) for @all;
}
