# shellcheck shell=sh
# Finds out which Java, class path and pid file a release's zkServer.sh would use, without starting a server. zkServer.sh gets
# them by sourcing zkEnv.sh, so this file sources zkEnv.sh too.
#
# Sourcing a file runs it, and root must not run what another user can change. So the files are first inspected for *risks*: a
# risk is a path that an untrusted user can change, and is printed as a line `risk=KIND PATH` (host/trusted-path.sh).
#
# PREFIX stands for the words before zkServer.sh in the command that starts it, such as `runuser -u zookeeper --`. It may be empty.
. ../../host/builtins.sh
. ../../host/run-as.sh

# print_zkserver_env BIN_DIR [PREFIX…]
# Prints nothing if there is no zkEnv.sh or if PREFIX does not work, and otherwise these fields:
#   java       the Java that zkServer.sh would run, or empty if it would find none
#   classPath  the class path
#   pidFile    the pid file, which is empty by default
#   agent      the path of each agent in the JVM's flags
print_zkserver_env() (
  bin_dir=$1
  shift
  # From here on, "$@" is PREFIX. It may need runuser, which is in an sbin directory.
  PATH=$PATH:/usr/sbin:/sbin
  find_zkenv "$bin_dir" || exit 0
  if [ $# = 0 ]; then
    read_own_uid
    uid_after_prefix=$own_uid
  else
    uid_after_prefix=$(timeout 20 "$@" id -u < /dev/null) || exit 0
  fi

  # If PREFIX leaves us root although zkEnv.sh has risks, extend PREFIX so that a harmless user sources the file.
  if [ "$uid_after_prefix" = 0 ]; then
    reader=$(choose_reader "$bin_dir" "$@")
    if [ "$reader" != root ]; then set -- "$@" runuser -u "$reader" --; fi
  fi
  source_zkenv "$zkenv" "$bin_dir" "$@"
)

# find_zkenv BIN_DIR
# Sets $zkenv to the zkEnv.sh that zkServer.sh would source. Fails if there is none.
find_zkenv() {
  zkenv=$1/../libexec/zkEnv.sh
  if [ ! -e "$zkenv" ]; then zkenv=$1/zkEnv.sh; fi
  [ -e "$zkenv" ]
}

# choose_reader BIN_DIR [PREFIX…]
# Prints the user who may source zkEnv.sh: root if only root can change the files, or else the one other user who can change
# them, or else `nobody`. Call it in a subshell.
choose_reader() {
  bin_dir=$1
  shift
  # PREFIX may set ZOOCFGDIR, so the variable is read through it. printenv fails if the variable is not set.
  conf_dir=$("$@" printenv ZOOCFGDIR < /dev/null) || :
  # choose_user (host/run-as.sh) makes that choice. For each candidate USER, it calls `print_zkenv_risks USER BIN_DIR CONF_DIR`.
  choose_user print_zkenv_risks "$bin_dir" "$conf_dir"
}

# print_zkenv_risks USER BIN_DIR CONF_DIR
# Prints the risks of zkEnv.sh, and of the directory from which it sources java.env and zookeeper-env.sh. Root and USER are
# trusted. CONF_DIR is the value of ZOOCFGDIR. If that is empty, zkEnv.sh looks for the directory by itself.
print_zkenv_risks() (
  begin_inspection "$1"
  bin_dir=$2 conf_dir=$3
  inspect_paths "$bin_dir/zkEnv.sh" "$bin_dir/../libexec/zkEnv.sh"
  if [ -n "$conf_dir" ]; then
    inspect_tree "$conf_dir"
    exit
  fi
  inspect_tree "$bin_dir/../conf"
  if [ ! -e "$bin_dir/../conf" ]; then
    inspect_tree "$bin_dir/../etc/zookeeper"
    inspect_tree /etc/zookeeper
  fi
)

# source_zkenv ZKENV BIN_DIR [PREFIX…]
# Runs the program below through PREFIX. Always succeeds.
source_zkenv() {
  zkenv=$1 bin_dir=$2
  shift 2
  timeout 20 "$@" bash -c "$source_zkenv_program" "$zkenv" "$bin_dir" < /dev/null || :
}

# A bash program that gets the path of zkEnv.sh as $0, and BIN_DIR as $1. It prints the fields of `print_zkserver_env`.
# - The fields are printed from a trap, which also runs if a sourced file calls `exit`.
# - The loop turns a flag such as `-javaagent:/opt/jmx.jar=7071` into `agent=/opt/jmx.jar`.
# - `set --` clears the arguments, because zkEnv.sh would take them for those of zkServer.sh.
source_zkenv_program='
    report() {
      printf "java=%s\nclassPath=%s\npidFile=%s\n" "$(command -v "${JAVA:-java}")" "$CLASSPATH" "$ZOOPIDFILE"
      for flag in $JVMFLAGS $SERVER_JVMFLAGS; do
        case $flag in -javaagent:[!=]* | -agentpath:[!=]*) flag=${flag#*:}; printf "agent=%s\n" "${flag%%=*}" ;; esac
      done
    }
    trap report EXIT
    ZOOBIN=$1 ZOOBINDIR=$1
    set --
    . "$0" > /dev/null 2>&1'
