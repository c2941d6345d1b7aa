# shellcheck shell=sh
# Keeps root from running or sourcing a file that another user can change, which would make that user root. A path is safe
# for root if nobody else can change any part of it; inspect-path.sh has the exact rule. Once a path has passed, only root
# can change it, so no other user can swap it between the check and its use.
#
# Each `print_*_risks` function inspects one kind of subject. It prints nothing if only root and USER can change the subject,
# and otherwise `risk=KIND PATH` for each flaw (trusted-path.ts explains the kinds). A script that finds risks has two choices:
# - It prints them, so that the operation is refused.
# - It runs the program without root's rights (run-as.sh): `run_as "$(choose_user print_program_risks java)" java -version`.
. ./inspect-path.sh
. ./print-field.sh

# print_path_risks USER PATH…
print_path_risks() (
  begin_inspection "$1"
  shift
  inspect_paths "$@"
)

# print_tree_risks USER DIRECTORY [SKIPPED_NAME]
# Also covers what is in the directory, and what its links lead to. Entries that are named SKIPPED_NAME, such as Python's
# site-packages, are left out together with their content.
print_tree_risks() (
  begin_inspection "$1" "${3-}"
  inspect_tree "$2"
)

# print_program_risks USER PROGRAM
# Covers the program's file, and the interpreter that its first line names, also through `env`. A name without a slash is looked up in $PATH.
# A path with a slash is inspected even if the file is missing, because another user may be able to create it.
print_program_risks() (
  begin_inspection "$1"
  inspect_program "$2"
)

# inspect_program PROGRAM
# The same within an inspection that has begun. Leaves the program's path without links in $reached, or nothing if it has no file.
inspect_program() {
  reached=''
  case $1 in
    */*) executable=$1 ;;
    *) executable=$(command -v -- "$1") ;;
  esac
  # A built-in or an unknown command has no file.
  case $executable in */*) ;; *) return 0 ;; esac
  first_bytes=''
  # bash warns of the NULs in a binary.
  if [ -f "$executable" ]; then { first_bytes=$(head -c 256 -- "$executable"); } 2>/dev/null; fi
  interpreter='' env_program=''
  case $first_bytes in
    '#!'*)
      # Takes `/bin/sh` from a first line such as `#!/bin/sh -e`.
      interpreter=${first_bytes#??}
      interpreter=${interpreter#"${interpreter%%[! ]*}"}
      case $interpreter in /*) interpreter=${interpreter%%[[:space:]]*} ;; *) interpreter='' ;; esac
      ;;
  esac
  case $interpreter in */env) env_program=$(find_env_program "$executable") ;; esac
  inspect_paths ${interpreter:+"$interpreter"} ${env_program:+"$env_program"} "$executable"
}

# find_env_program SCRIPT
# Prints the file of `bash` for a first line such as `#!/usr/bin/env -S LANG=C bash -e`, or nothing if there is none.
find_env_program() (
  set -f
  for word in $(head -c 256 -- "$1" | LC_ALL=C sed -n '1s,^#! *[^[:space:]]*,,p'); do
    case $word in
      -* | *=*) continue ;;
      */*) echo "$word" ;;
      *) command -v -- "$word" | sed -n '\,/,p' ;;
    esac
    break
  done
)

# print_working_directory_risks USER
# Covers the current directory, for a program that searches it for code. The directory is often /, so its content is not
# inspected. All risks get the kind `working-directory`.
print_working_directory_risks() {
  split_lines "$(print_path_risks "$1" .)" print_as_working_directory_risks
  # In a sticky directory, others can still add files.
  if [ -k . ]; then print_field risk "working-directory $PWD"; fi
}

print_as_working_directory_risks() {
  for risk_line; do printf 'risk=working-directory %s\n' "${risk_line#* }"; done
}
