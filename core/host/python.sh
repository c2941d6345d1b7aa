# shellcheck shell=sh
# Chooses the host's Python 3 or 2.7. The choice is recorded, because logins and systemd's units have different PATHs.
#
# - `find_python` sets $python to the recorded interpreter. It checks only that interpreter's path, and does not start it, so the
#   call is cheap enough for a cutover. If there is no usable record, it searches for an interpreter, and fails with a message
#   if none works. A script spares it that search by setting $vetted_python (vetted-programs.ts).
# - `record_python` also records the choice, so a preview must not call it.
#
# When an interpreter fails its test, two more variables say why. The preview's check-python.sh reports them to the operator:
#   $python_failure   the error, in one line
#   $python_risks     a line `risk=KIND PATH` for each of its files that a user other than root can change
#
# Run the interpreter with `-E -S`, so that it loads only the standard library. With `-c`, also `cd /` first, because
# Python then imports from the working directory, which another user may control.
. ./flush.sh
. ./trusted-path.sh

python_record=/var/lib/pulumi-zookeeper/python
# What the programs import, except the optional `ctypes`. Debian's python3-minimal lacks some of these.
python_modules='base64, collections, contextlib, errno, fcntl, json, os, pwd, re, select, shutil, signal, socket, stat, struct, subprocess, sys, threading, time, types'

find_python() {
  read_recorded_python || use_vetted_python || choose_python
}

record_python() {
  if read_recorded_python; then return 0; fi
  choose_python && write_line_durably "$python_record" "$python"
}

# Sets `python` from the record. Fails if there is none, if the program is gone, or if a user other than root can replace it.
read_recorded_python() {
  [ -r "$python_record" ] || return 1
  read -r python <"$python_record" || return 1
  [ -x "$python" ] && is_python_path_trusted
}

# Like a record, an interpreter that this command has vetted needs no second test.
use_vetted_python() {
  python=${vetted_python-}
  [ -x "$python" ] && is_python_path_trusted
}

is_python_path_trusted() {
  [ -z "$(begin_inspection root; inspect_paths "$python")" ]
}

# Sets $python to the first interpreter that works. If none does, it fails, and $python is the last that was tested, or empty.
choose_python() {
  python=''
  # Red Hat 8 may have only platform-python, which is not on PATH.
  if choose_python_on_path || choose_if_it_works /usr/libexec/platform-python; then return 0; fi
  if [ -n "$python" ]; then
    echo "$python does not work: $python_failure" >&2
  else
    echo "Python is not installed" >&2
  fi
  return 1
}

choose_python_on_path() {
  # Each round takes the first directory off a list such as `/usr/bin:/bin:`.
  python_directories=$PATH:
  while [ -n "$python_directories" ]; do
    python_directory=${python_directories%%:*}
    python_directories=${python_directories#*:}
    # Relative entries of PATH are skipped.
    case $python_directory in /*) ;; *) continue ;; esac
    if choose_if_it_works "$python_directory/python3"; then return 0; fi
    if choose_if_it_works "$python_directory/python2.7"; then return 0; fi
  done
  return 1
}

# choose_if_it_works PATH
# If the program exists, sets $python to it and tests it.
choose_if_it_works() {
  [ -x "$1" ] || return 1
  python=$1
  try_python "$python"
}

# try_python PATH
# Succeeds if root may run the interpreter, and it has our modules. Otherwise sets $python_failure and $python_risks.
try_python() {
  python_risks=$(print_python_risks "$1")
  if [ -n "$python_risks" ]; then
    python_failure="a user other than root can replace it"
    return 1
  fi
  if python_output=$(import_python_modules "$1" 2>&1 </dev/null); then return 0; fi
  # The last line of a traceback names the error.
  python_failure=$(printf '%s\n' "${python_output:-no output}" | tail -n 1)
  return 1
}

# import_python_modules PATH
# Uses the bare environment of a systemd unit. It changes the directory, so call it in a subshell.
import_python_modules() {
  cd / && exec /usr/bin/env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$1" -E -S -c "import $python_modules"
}

# print_python_risks PATH
# Applies trusted-path.sh to the interpreter and its standard library. With `-S`, Python loads nothing from site-packages.
# Call it in a subshell.
print_python_risks() {
  begin_inspection root site-packages
  inspect_program "$1"
  # For /usr/bin/python3, this matches directories such as /usr/lib64/python3.9.
  for library in "${reached%/*/*}"/lib*/python[23].[0-9]*; do
    if [ -d "$library" ]; then inspect_tree "$library"; fi
  done
}
