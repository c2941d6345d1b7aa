# shellcheck shell=sh
# Reads from a process whether it is supervisord, and where its configuration file may be. supervisord.sh uses these functions.
# The current directory must be that of the process in /proc, where ./cmdline has its arguments and ./cwd links to its directory.

# Prints the path of the supervisord script if the process, which is a Python, runs it, and fails otherwise. The name of the
# process does not tell, because it is often `python3`.
find_supervisord_script() (
  # The script is Python's first argument that is not an option.
  script=$(print_command_line | sed '1d; /^-/d' | head -n 1)
  case $script in
    /*/supervisord | /*/supervisord.py) echo "$script" ;;
    supervisord | */supervisord) echo "$(readlink ./cwd)/$script" ;;
    # After `python -m supervisor.supervisord`, the path of Python stands in for the script's.
    supervisor.supervisord) print_command_line | head -n 1 ;;
    *) exit 1 ;;
  esac
)

# list_supervisord_configs SCRIPT URL
# Prints the file that supervisord's option -c names. If that leads to no file, prints each supervisord.conf in the places where
# supervisord looks by default (`Options.searchpaths`), and beside the socket of a URL such as unix:///run/supervisor.sock.
list_supervisord_configs() (
  script=$1 url=$2
  working_dir=$(readlink ./cwd)
  option=$(read_config_option)
  case $option in
    /*)
      echo "$option"
      exit
      ;;
    ?*)
      if [ -f "$working_dir/$option" ]; then
        echo "$working_dir/$option"
        exit
      fi
      ;;
  esac
  # /usr/bin/supervisord gives /usr.
  install_prefix=${script%/*/*}
  socket=${url#unix://}
  socket_dir=${socket%/*}
  for place in "$install_prefix/etc" "$install_prefix" "$socket_dir" "$working_dir" "$working_dir/etc" /etc /etc/supervisor; do
    if [ -f "$place/supervisord.conf" ]; then echo "${place%/}/supervisord.conf"; fi
  done
)

# Prints the value of the last option -c, or nothing.
read_config_option() (
  # `-c FILE`, `-nc FILE` or `--configuration FILE`: print the next argument.
  separate_value='/^(-n?c|--configuration)$/ { n; p; }'
  # `-cFILE` or `--configuration=FILE`: print the rest of the argument.
  attached_value='s/^(-c|--configuration=)(.+)/\2/p'
  print_command_line | sed -nE "$separate_value; $attached_value" | tail -n 1
)

# Prints the process's program and its arguments, one on each line.
print_command_line() { tr '\0' '\n' < ./cmdline; }
