# shellcheck shell=sh
# Functions that find the Java which a server will run, and the user who will run it. As in zkEnv.sh, a Java home is
# preferred to the PATH. The first of these that exists is selected:
#
# 1. The Java home that the arguments configure.
# 2. JAVA_HOME in the server's environment.
# 3. `java` on the PATH of the server's environment.
# 4. The Java that a login shell finds after it has read /etc/profile and the login's own profiles.
. ../../../../host/run-as.sh
. ../../../../host/trusted-java.sh

# select_java SERVICE CONFIGURED_HOME
# CONFIGURED_HOME may be empty. Sets two variables:
#   java          the program: HOME/bin/java, or just `java` if no home was selected
#   profile_home  the home in case 4, and otherwise empty
# If SERVICE is `systemd`, this also gives the rest of the calling script a unit's environment: no JAVA_HOME, and a fixed PATH.
# shellcheck disable=SC2034 # the caller reads `java`
select_java() {
  service_manager=$1 selected_home=$2 profile_home=
  login_java_home=${JAVA_HOME-} login_path=$PATH
  if [ "$service_manager" = systemd ]; then
    unset JAVA_HOME
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
  fi

  if [ -z "$selected_home" ]; then selected_home=${JAVA_HOME-}; fi
  if [ -z "$selected_home" ] && ! command -v java >/dev/null; then
    profile_home=$(find_login_java_home "$login_java_home" "$login_path")
    selected_home=$profile_home
  fi
  if [ -n "$selected_home" ]; then java=$selected_home/bin/java; else java=java; fi
}

# The script that the login shell runs. It prints `java=PATH` on a line of its own, because a profile may print text too.
# A profile may also put another user's JDK on the PATH, so Java is only located, and not run.
# shellcheck disable=SC2016 # the login shell expands it
LOCATE_JAVA_SCRIPT='
  java=$(command -v "${JAVA_HOME:+$JAVA_HOME/bin/}java" || command -v java)
  # The home can be derived only from a path that ends in bin/java. Any other path may be a link to such a path.
  case $java in
    */bin/java) ;;
    *) java=$(command -p readlink -f "$java") ;;
  esac
  [ -x "$java" ] && printf "\njava=%s\n" "$java"'

# find_login_java_home JAVA_HOME PATH
# Prints the home of the Java that a login shell finds if it starts with these two variables. Prints nothing if there is none.
find_login_java_home() (
  # Root must not run profiles that another user can modify. choose_user calls the given function to find that out, and
  # prints `root` if the profiles are safe, or else the one user who can modify them, or else `nobody`.
  profile_user=$(choose_user print_profile_risks)
  login_shell=$(command -v bash || echo sh)
  # A profile may wait for input, hence the timeout.
  run_as "$profile_user" env JAVA_HOME="$1" PATH="$2" timeout 10 "$login_shell" -l -c "$LOCATE_JAVA_SCRIPT" \
    </dev/null 2>/dev/null | extract_java_home
)

# Turns the last line of the form `java=/opt/jdk/bin/java` into `/opt/jdk`.
extract_java_home() { sed -n 's,^java=\(/.*\)/bin/java$,\1,p' | tail -n 1; }

# print_profile_risks USER
# Prints `risk=KIND PATH` for each profile of a login shell that somebody other than root and USER can modify.
print_profile_risks() {
  print_path_risks "$1" /etc/profile "$HOME/.bash_profile" "$HOME/.bash_login" "$HOME/.profile" "$HOME/.bashrc"
  print_tree_risks "$1" /etc/profile.d
}

# get_server_user USER
# Prints the user with whose rights a server will run. A user that is yet to be created has the rights of `nobody`.
get_server_user() { id -un "$1" 2>/dev/null || echo nobody; }
