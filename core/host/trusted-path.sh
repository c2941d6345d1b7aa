# shellcheck shell=sh
# Keeps root from running or sourcing a file that another user can change, which would make that user root. A path is safe
# for root if nobody else can change any part of it; inspect-path.sh has the exact rule. Once a path has passed, only root
# can change it, so no other user can swap it between the check and its use.
#
# Each `print_*_risks` function inspects one kind of subject. It prints nothing if only root and USER can change the subject,
# and otherwise `risk=KIND PATH` for each flaw (trusted-path.ts explains the kinds). A script that finds risks has two choices:
# - It prints them, so that the operation is refused.
# - It runs the program without root's rights: `run_as "$(choose_user print_program_risks java)" java -version`.
. ./inspect-path.sh
. ./print-field.sh

# print_path_risks USER PATH…
print_path_risks() (
  begin_inspection "$1"
  shift
  for path; do inspect_path "$path"; done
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
  case $2 in
    */*) executable=$2 ;;
    *) executable=$(command -v -- "$2") ;;
  esac
  # A built-in or an unknown command has no file.
  case $executable in */*) ;; *) exit 0 ;; esac
  interpreter=
  if [ -f "$executable" ]; then
    # Takes `/bin/sh` from a first line such as `#!/bin/sh -e`.
    interpreter=$(head -c 256 -- "$executable" | LC_ALL=C sed -n '1s,^#! *\(/[^[:space:]]*\).*,\1,p')
  fi
  env_program=
  case $interpreter in */env) env_program=$(find_env_program "$executable") ;; esac
  print_path_risks "$1" "$executable" ${interpreter:+"$interpreter"} ${env_program:+"$env_program"}
)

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
  print_path_risks "$1" . | sed 's/^risk=[a-z]* /risk=working-directory /'
  # In a sticky directory, others can still add files.
  if [ -k . ]; then print_field risk "working-directory $PWD"; fi
}

# choose_user PRINT_RISKS ARGUMENT…
# Prints the account that may run a subject: `root` if only root can change it, or else the one other user who can change it,
# or else the unprivileged account `nobody`. PRINT_RISKS is a function that takes a USER and the ARGUMENTs, like those above.
choose_user() (
  print_risks=$1
  shift
  risks=$("$print_risks" root "$@")
  if [ -z "$risks" ]; then
    echo root
    exit
  fi
  # The only candidate is the owner of the first path that is not root's.
  foreign_path=$(printf '%s\n' "$risks" | sed -n 's/^risk=owner[a-z-]* //p' | head -n 1)
  if account=$(stat -c %U -- "$foreign_path" 2>/dev/null) && [ -z "$("$print_risks" "$account" "$@")" ]; then
    echo "$account"
  else
    echo nobody
  fi
)

# run_as USER PROGRAM ARGUMENT…
# Runs the program as USER. A login other than root cannot switch users, and runs the program as itself.
run_as() (
  account=$1
  shift
  if [ "$account" = root ] || [ "$(id -u)" != 0 ]; then exec "$@"; fi
  cd / && PATH=$PATH:/usr/sbin:/sbin exec runuser -u "$account" -- "$@"
)
