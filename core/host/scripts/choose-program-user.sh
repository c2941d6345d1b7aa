#!/bin/sh
# Prints `user=NAME` for the user as whom $program may run: root if only root can change it, or else the one user who can, or
# else nobody (see `choose_user`). A login that is not root cannot switch users, and gets `root`, which stands for no switch.
. ../run-as.sh
: "${program?}"

if is_root; then
  echo "user=$(choose_user print_program_risks "$program")"
else
  echo user=root
fi
