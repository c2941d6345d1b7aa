#!/bin/sh
# Looks for a Python that works. Prints `works=PATH` if there is one. Otherwise prints what is known of the cause:
#   record=FILE      the file that names the interpreter, if an earlier run has chosen one
#   python=PATH      the interpreter that was tried last, if there was any
#   failure=TEXT     its error
#   risk=KIND PATH   for each reason why root may not run it
#   manager=NAME     the host's package manager
#
# python.sh provides $python_record, which is the path of that file, and these functions:
#   read_recorded_python   sets $python to the recorded interpreter, and fails if there is no usable record
#   try_python PATH        tests an interpreter. On failure it sets $python_failure to the error, and
#                          $python_risks to complete `risk=KIND PATH` lines, if there are any
#   choose_python          sets $python to each interpreter on the host, until try_python succeeds. If there is none, it
#                          leaves $python empty
. ../../../../host/python.sh

main() {
  if read_recorded_python; then
    # Later scripts will use the recorded interpreter, so it does not help if another one works.
    if try_python "$python"; then printf 'works=%s\n' "$python"; return; fi
    echo "record=$python_record"
  elif choose_python 2>/dev/null; then
    printf 'works=%s\n' "$python"
    return
  fi
  if [ -n "$python" ]; then printf 'python=%s\nfailure=%s\n' "$python" "$python_failure"; fi
  # These are the `risk=` lines. The variable is unset if no interpreter was tried.
  printf '%s\n' "${python_risks-}"
  print_package_manager
}

print_package_manager() {
  # dnf comes before yum, because where dnf exists, yum is an alias of it.
  for manager in apt-get dnf yum zypper apk; do
    if PATH=$PATH:/usr/sbin:/sbin command -v "$manager" >/dev/null; then
      echo "manager=$manager"
      return
    fi
  done
}

main
