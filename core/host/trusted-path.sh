# shellcheck shell=sh
# `is_controlled_by PATH USER…` tests that only root and these users can change what an absolute path leads to. They must
# own every directory and link on the way, and the file. The result therefore stays true when the path is used later.
#
# A sticky directory such as /tmp passes, because others cannot replace these users' entries in it.

is_controlled_by() (
  case $1 in /*) remaining=$1/ ;; *) exit 1 ;; esac
  shift
  uids=" 0 " gids=" 0 " reached='' links=0
  for account; do uids="$uids$(id -u -- "$account") " gids="$gids$(id -g -- "$account") "; done
  while [ -n "$remaining" ]; do
    entry=$reached/${remaining%%/*} remaining=${remaining#*/}
    entry_stat=$(stat -c '%u %g %A' "$entry") || exit 1
    # shellcheck disable=SC2086 # three words
    set -- $entry_stat
    case $uids in *" $1 "*) ;; *) exit 1 ;; esac
    case $3 in
      l*)
        links=$((links + 1))
        [ "$links" -le 40 ] && remaining=$(readlink "$entry")/$remaining || exit 1
        case $remaining in /*) reached= ;; esac
        continue ;;
      s* | d*[tT]) ;;
      ????????w?) exit 1 ;;
      ?????w*) case $gids in *" $2 "*) ;; *) exit 1 ;; esac ;;
    esac
    reached=${entry%/}
  done
) 2>/dev/null
