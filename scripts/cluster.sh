# shellcheck shell=bash
# Shared by up.sh and down.sh: the files of the loopback cluster, and its running agents.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
run=${NOMADD_RUN_DIR:-$root/run}
# shellcheck disable=SC2034 # Both read it.
agents=(server1 server2 server3 client)

# The process ID of an agent, if it is running and ours: a PID in a stale file may belong to another program by now.
pid_of() {
  local pid
  pid=$(cat "$run/$1.pid" 2>/dev/null) || return 1
  case $(readlink "/proc/$pid/exe" 2>/dev/null) in
  */nomadd | */nomadd\ \(deleted\)) echo "$pid" ;;
  *) return 1 ;;
  esac
}
