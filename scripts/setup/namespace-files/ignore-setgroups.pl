# Runs a command in which setgroups(2) succeeds without doing anything.
#
# The kernel denies that call in a user namespace with a single id, and sshd and runuser treat the denial as fatal.
# This is Perl because every Debian has it, and it can install a seccomp filter without a compiler.
#
# usage: perl ignore-setgroups.pl x64|arm64 COMMAND…
use strict;

my %syscall_numbers = (x64 => [157, 116], arm64 => [167, 159]);
my $arch = shift;
my ($prctl, $setgroups) = @{ $syscall_numbers{$arch} or die "On $arch, the lab needs root or the package uidmap.\n" };
my ($PR_SET_SECCOMP, $SECCOMP_MODE_FILTER) = (22, 2);

my $filter = pack "(SCCL)*",
  0x20, 0, 0, 0,             # Load the number of the system call.
  0x15, 0, 1, $setgroups,    # Skip the next instruction unless it is setgroups.
  0x06, 0, 0, 0x00050000,    # SECCOMP_RET_ERRNO, with error 0
  0x06, 0, 0, 0x7fff0000;    # SECCOMP_RET_ALLOW
my $program = pack "S x6 P", length($filter) / 8, $filter;
syscall($prctl, $PR_SET_SECCOMP, $SECCOMP_MODE_FILTER, $program) == 0 or die "seccomp: $!\n";
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";
