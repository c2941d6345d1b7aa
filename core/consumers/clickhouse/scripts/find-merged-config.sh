#!/bin/sh
# Prints the path of the newest server configuration in $directory, ClickHouse's preprocessed_configs, if any. The file is
# named after the main configuration, which need not be config.xml, so it is recognized by its HTTP port or <protocols>.
. ../../../host/builtins.sh
: "${directory?}"

# print_first_config FILE…
print_first_config() {
  if [ $# = 0 ]; then return 0; fi
  configs=$(grep -lE '<(https?_port|protocols)[ >]' "$@")
  if [ -n "$configs" ]; then printf '%s\n' "${configs%%"$newline"*}"; fi
}

split_lines "$(ls -t "$directory"/*.xml 2>/dev/null)" print_first_config
