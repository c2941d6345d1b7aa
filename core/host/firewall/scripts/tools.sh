# shellcheck shell=sh
# Chooses between nftables and iptables, and runs the commands that iptables.ts renders.

PATH=$PATH:/usr/sbin:/sbin
has() { command -v "$1" >/dev/null 2>&1; }
has_table() { has nft && nft list table inet "$1" >/dev/null 2>&1; }

always() { :; }
has_ipv6() { grep -qs . /proc/net/if_inet6; }

# run_iptables CONDITION TOOL ACTION ARGUMENTS. -I and -D are idempotent. -w waits while others change rules.
run_iptables() {
  "$1" || return 0
  tool=$2 action=$3
  shift 3
  case $action in
    -I) "$tool" -w -C "$@" 2>/dev/null || "$tool" -w -I "$@" ;;
    -D) while has "$tool" && "$tool" -w -C "$@" 2>/dev/null; do "$tool" -w -D "$@" || return; done ;;
    *) "$tool" -w "$action" "$@" >/dev/null ;;
  esac
}

# Runs each line of $1, and stops at the first failure.
run_all_iptables() {
  printf '%s\n' "$1" | while read -r line; do
    # shellcheck disable=SC2086 # a line is a list of words
    run_iptables $line || exit
  done
}

# print_failure NFT_COMMAND IPTABLES_COMMANDS FAILURE_WITHOUT_NFT [NFT_ARGUMENTS] uses the tool that the host has.
# It prints and sets `failure`, which is empty on success.
print_failure() { if failure=$(run_either "$@" 2>&1); then failure=; else echo "${failure:=no reason given}"; fi; }
run_either() {
  if has nft; then nft_command=$1; shift 3; "$nft_command" "$@"
  elif ! has iptables; then echo "neither nft nor iptables"; return 1
  elif [ -n "$3" ]; then echo "$3"; return 1
  else run_all_iptables "$2"
  fi
}
