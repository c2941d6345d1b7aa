# shellcheck shell=sh
# `retire` removes version-2 from the working directory, or renames it to `BACKUP.N` if the server has transaction logs.
# Callers handle dataLogDir last, so a run that is killed in between finds the same logs and picks the same number.
. ../data-directory.sh
: "${data_log_dir?}" "${backup?}"
retire() {
  n=1
  while [ -e "$data_log_dir/$backup.$n" ]; do n=$((n + 1)); done
  # shellcheck disable=SC2010 # no name is used
  if [ -d version-2 ] && ! [ -e "$backup.$n" ] &&
    ls "$data_log_dir/version-2" 2>/dev/null | grep -vx "$NO_LOG_PATTERN" | grep -q '^log\.'; then
    mv -T version-2 "$backup.$n"
  fi
  rm -rf version-2
}
