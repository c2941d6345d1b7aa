# shellcheck shell=sh
# `find_python` prints the absolute path of the host's Python 3 or 2.7, or fails with a message. It starts no program, so
# it is cheap enough for a cutover; the preview tests the interpreter itself.
#
# The first directory of PATH that has either version wins. Red Hat 8 may have only platform-python, which is not on PATH.
#
# Run the interpreter with `-E -S`, so that it loads only the standard library. With `-c`, also `cd /` first, because
# Python then imports from the working directory, which another user may control.
find_python() {
  python_directories=$PATH:
  while [ -n "$python_directories" ]; do
    python_directory=${python_directories%%:*} python_directories=${python_directories#*:}
    case $python_directory in /*) ;; *) continue ;; esac
    for python_path in "$python_directory/python3" "$python_directory/python2.7"; do
      [ ! -x "$python_path" ] || { echo "$python_path"; return; }
    done
  done
  [ ! -x /usr/libexec/platform-python ] || { echo /usr/libexec/platform-python; return; }
  echo "Python is not installed" >&2
  return 1
}
