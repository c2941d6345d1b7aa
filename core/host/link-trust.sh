# shellcheck shell=sh
# Decides which symbolic links root may follow, while walk-path.sh walks along a path.
#
# A link is trusted only if it belongs to root, to the login, or to the owner of its target, as with systemd's `CHASE_SAFE`. A user
# therefore cannot lead us to anything that is not theirs.
. ./builtins.sh

# The script's exit code if it refuses a link. safe-paths.ts turns it into an error for the operator.
UNSAFE_LINK_EXIT_CODE=23

# begin_walk POLICY
# Resets the state of one walk. POLICY says what to do about untrusted links:
#   refuse            Exit at the first.
#   allow-one-owner   Follow them, provided that they all belong to one user. If $untrusted_link_uid names such a user afterwards,
#                     the caller must open the file with that user's rights, so that the user gains nothing from the links.
begin_walk() {
  untrusted_link_policy=$1
  # With `allow-one-owner`, these two describe the last untrusted link that was followed.
  untrusted_link_uid='' untrusted_link_description=''
  links_read=0
}

# read_link NAME
# Sets $link_target and $link_uid. Both must come from the same link, so its inode and change time must stay the same meanwhile.
# shellcheck disable=SC2034 # walk-path.sh reads the two variables
read_link() {
  links_read=$((links_read + 1))
  # The kernel has the same limit.
  if [ "$links_read" -gt 40 ]; then refuse_path "${PWD%/}/$1: too many levels of symbolic links"; fi
  link_stat=$(stat -c '%u %i %z' "./$1") || exit 1
  link_target=$(readlink "./$1") || exit 1
  if [ "$link_stat" != "$(stat -c '%u %i %z' "./$1")" ]; then
    refuse_path "${PWD%/}/$1 was replaced while it was being read"
  fi
  link_uid=${link_stat%% *}
}

# check_link LINK_PATH LINK_UID [TARGET_NAME]
# Judges a link that has just been followed, and has led to the current directory, or to the file TARGET_NAME in it. Exits if the
# link is not acceptable.
check_link() {
  followed_link=$1 followed_link_uid=$2 reached_name=${3-}
  if [ "$followed_link_uid" = 0 ]; then return 0; fi
  if read_own_uid && [ "$followed_link_uid" = "$own_uid" ]; then return 0; fi
  if [ "$followed_link_uid" = "$(print_owner_uid "./$reached_name")" ]; then return 0; fi

  reached_path=${PWD%/}${reached_name:+/$reached_name}
  untrusted_link_description="$followed_link is a link of uid $followed_link_uid to $reached_path, which that user does not own"
  if ! allows_untrusted_link "$followed_link_uid"; then
    refuse_path "$untrusted_link_description" "$UNSAFE_LINK_EXIT_CODE"
  fi
  untrusted_link_uid=$followed_link_uid
}

# print_owner_uid PATH
# For a file that does not exist, the owner of the current directory counts.
print_owner_uid() {
  stat -c %u "$1" 2>/dev/null || stat -c %u .
}

# allows_untrusted_link LINK_UID
# Applies the policy of `begin_walk`. $untrusted_link_uid is the owner of the earlier untrusted links, if there were any.
allows_untrusted_link() {
  if [ "$untrusted_link_policy" = refuse ]; then return 1; fi
  [ -z "$untrusted_link_uid" ] || [ "$untrusted_link_uid" = "$1" ]
}

# refuse_path MESSAGE [EXIT_CODE]
refuse_path() {
  printf '%s\n' "$1" >&2
  exit "${2:-1}"
}
