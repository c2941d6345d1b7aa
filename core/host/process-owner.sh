# shellcheck shell=sh
# Shell functions that find the owner of a process: the user who controls its arguments, environment and working directory.
# If we take the path of a program from there, such as that of its Java, we may run that program only as that user.
#
# A process has no owner, so that nothing from it is run, in two cases: if it has another root directory, where its paths
# mean other files, or if it runs a setuid program for a less privileged caller.
#
# These functions work in the current directory, which must be /proc/PID. Unlike that path, the directory stays tied to one
# process: once the process has ended, nothing can be read there, even if another has taken its pid.

# Sets $real_uid and $effective_uid, and $owner_uid if the process has an owner. All are empty once the process has ended.
read_uids() {
  real_uid='' effective_uid='' owner_uid='' can_have_owner=''
  # `exe` links to the process's program, and `root` to its root directory.
  if [ ! -u exe ] && [ root -ef / ]; then can_have_owner=yes; fi
  while read -r status_key first_uid second_uid _; do
    if [ "$status_key" != Uid: ]; then continue; fi
    real_uid=$first_uid effective_uid=$second_uid
    if [ -n "$can_have_owner" ] && [ "$real_uid" = "$effective_uid" ]; then owner_uid=$real_uid; fi
    break
  done <status || :
} 2>/dev/null

# look_up_user UID
# Sets $user_name, which is empty if UID is empty or has no account. The last answer is kept, because most processes that a
# script looks at have the same user.
looked_up_uid='' user_name=''
look_up_user() {
  if [ "$1" = "$looked_up_uid" ]; then return 0; fi
  looked_up_uid=$1 user_name=''
  if [ -n "$1" ]; then user_name=$(getent passwd "$1") || :; fi
  user_name=${user_name%%:*}
}

# Sets $process_owner to the name of the owner, or to nothing.
read_process_owner() {
  read_uids
  look_up_user "$owner_uid"
  process_owner=$user_name
}

# enter_process PID OWNER
# Changes to the directory of a process that was found earlier. Fails unless the pid still leads to a process of that owner, so
# whatever is read there may run as that user.
enter_process() {
  [ -n "$2" ] && cd "/proc/$1" 2>/dev/null && read_process_owner && [ "$process_owner" = "$2" ]
}
