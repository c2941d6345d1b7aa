# shellcheck shell=sh
# A guard keeps the local users away from the reserved address of a closed server, where their writes would be acknowledged and
# then lost. It admits root, and the logins of the operators, as whom sshd makes our connections.
#
# A guard is named after the server's main client port. Its file has the address and the ports on the first line, and an admitted
# uid on each further one. A reboot removes the file together with the rules.
. ./tools.sh

guard_file_prefix=/run/pulumi-zookeeper/guard-

# add_guard PORT ADDRESS PORTS
add_guard() {
  mkdir -p "${guard_file_prefix%/*}" || return
  if ! [ -s "$guard_file_prefix$1" ]; then printf '%s\n' "$2 $3" 0 >"$guard_file_prefix$1"; fi
  admit_login "$1"
}

# admit_login PORT
# Adds the user who has called sudo to the guard, and applies it.
admit_login() {
  guard=pulumi_zk_guard_$1 guard_file=$guard_file_prefix$1
  if ! grep -qx "${SUDO_UID:-0}" "$guard_file"; then echo "$SUDO_UID" >>"$guard_file"; fi
  read -r guarded_address guarded_ports <"$guard_file"
  admitted_uids=$(sed 1d "$guard_file")
  if has nft; then apply_guard_with_nft; else apply_guard_with_iptables; fi
}

apply_guard_with_nft() {
  nft "table inet $guard
delete table inet $guard
table inet $guard {
chain output {
type filter hook output priority -10;
ip daddr $guarded_address tcp dport { $(join_words "$guarded_ports") } tcp flags syn jump guard
}
chain guard {
meta skuid { $(join_words "$admitted_uids") } return
ip protocol tcp reject with tcp reset
}
}"
}

join_words() { printf %s "$1" | tr ' \n' ,,; }

# The jumps come last, so that nobody is rejected unless the operators are admitted.
apply_guard_with_iptables() {
  if ! iptables -w -S "$guard" >/dev/null 2>&1; then iptables -w -N "$guard" || return; fi
  run_iptables always iptables -I "$guard" -p tcp -j REJECT --reject-with tcp-reset || return
  for uid in $admitted_uids; do
    run_iptables always iptables -I "$guard" -m owner --uid-owner "$uid" -j RETURN || return
  done
  for guarded_port in $guarded_ports; do change_guard_jump -I "$guarded_port" || return; done
}

# change_guard_jump ACTION PORT
change_guard_jump() {
  run_iptables always iptables "$1" OUTPUT -p tcp -d "$guarded_address" --dport "$2" --syn -j "$guard"
}

# remove_guard PORT
remove_guard() {
  guard=pulumi_zk_guard_$1 guard_file=$guard_file_prefix$1
  if ! [ -e "$guard_file" ]; then return 0; fi
  if has_table "$guard"; then
    nft delete table inet "$guard" || return
  elif ! has nft && iptables -w -S "$guard" >/dev/null 2>&1; then
    read -r guarded_address guarded_ports <"$guard_file"
    for guarded_port in $guarded_ports; do change_guard_jump -D "$guarded_port" || return; done
    iptables -w -F "$guard" || return
    iptables -w -X "$guard" || return
  fi
  rm -f "$guard_file"
}
