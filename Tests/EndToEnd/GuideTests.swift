import Base
import Glibc
import Harness
import Testing

extension EndToEnd {
  /// Types the README's commands and files with nothing added. They use every address of a machine and its default
  /// directory, so each agent gets a machine of its own: network namespaces on a bridge, under an empty /var/lib.
  @Suite struct Guide {
    @Test func `an ordinary user forms a cluster with the commands and the files`() async throws {
      try await follow(
        #"""
        for n in 1 2 3 4 5; do machine $n && plug $n; done
        printf 'server {\n enabled = true\n bootstrap_expect = 3\n retry_join = ["10.0.0.1:4648"]\n}\n' >server.hcl
        printf 'client {\n enabled = true\n servers = ["10.0.0.1:4647"]\n}\n' >client.hcl
        user 1 nomadd --server --bootstrap-expect 3 >1.log 2>&1 &
        user 4 nomadd --client --servers 10.0.0.1 >4.log 2>&1 &
        await "Data: /run/home1/.local/state/nomadd" cat 1.log
        await "Data: /run/home4/.local/state/nomadd" cat 4.log
        for n in 1 4; do refused "Hint: There is no cluster yet" user $n nomad job status; done
        refused "The cluster is forming: 1 of 3" user 1 nomad status
        for role in --server --client; do
          refused "another agent is already running on /run/home1/.local/state/nomadd;" user 1 nomadd $role
          [ "$(wc -l <answer)" = 1 ]
        done

        user 2 env XDG_STATE_HOME=/run/home2/state nomadd --server --bootstrap-expect 3 >2.log 2>&1 &
        user 3 nomadd --config server.hcl >3.log 2>&1 &
        user 5 nomadd --config client.hcl >5.log 2>&1 &
        await "Data: /run/home2/state/nomadd" cat 2.log
        [ "$(user 2 nomad server-join 10.0.0.1 2>&1)" = "Joined 1 servers successfully" ]
        await " true " user 3 nomad server members
        for n in 4 5; do await "m$n .* ready" user $n nomad node status; done
        [ "$(grep -c "not encrypted" 1.log)" = 1 ]
        [ -z "$(grep Serf: 4.log)$(ls /var/lib)" ]
        """#)
    }

    @Test func `root starts before the network is there`() async throws {
      try await follow(
        #"""
        machine 1
        on 1 env -u HOME nomadd --server --bootstrap-expect 1 --client >1.log 2>&1 &
        await "Data: /var/lib/nomadd$" cat 1.log
        await "127.0.0.1 .* true " on 1 nomad server members
        on 1 nomad var put kept a=b
        plug 1
        await "10.0.0.1 .* true " on 1 nomad server members
        on 1 nomad var lock kept true
        await "^b$" on 1 nomad var get -item a kept
        [ -z "$(grep "WARN.*heartbeat timeout" 1.log)" ]
        """#)
    }

    @Test func `missing directories are made, and no advice destroys one`() async throws {
      try await follow(
        #"""
        machine 1
        on 1 nomadd --client --data-dir /var/lib/a/b --state-dir /var/lib/state >1.log 2>&1 &
        await "Data: /var/lib/a/b, /var/lib/state$" cat 1.log
        user 1 test -d /var/lib/a/b/alloc
        mkdir -p /var/lib/nomad/server/raft && touch /var/lib/nomad/server/raft/raft.db
        refused "holds the state of HashiCorp Nomad" on 1 nomadd --server --data-dir /var/lib/nomad
        mkdir -p /var/lib/hurt/client && echo damaged >/var/lib/hurt/client/client-state
        refused "remove this one file" on 1 nomadd --client --data-dir /var/lib/hurt --http-port 5646
        [ "$(find /var/lib/nomad -type f | wc -l)" = 1 ]
        """#)
    }

    private static let prelude = #"""
      mount -t tmpfs run /run && mkdir /run/bin && mount --bind "$1" /run/bin
      mount -t tmpfs lib /var/lib && cd /run && umask 022
      export PATH=/run/bin:$PATH:/usr/sbin:/sbin
      unset XDG_STATE_HOME NOMAD_ADDR NOTIFY_SOCKET
      ordinary=$2
      trap '[ $? = 0 ] || { echo "failed: $BASH_COMMAND"; tail -n 12 answer *.log; }' EXIT
      ip link add switch up type bridge
      machine() { ip netns add m$1 && ip -n m$1 link set lo up && mkdir -m 777 home$1; }
      plug() {
        ip link add port$1 up master switch type veth peer name eth0 netns m$1
        ip -n m$1 address add 10.0.0.$1/24 dev eth0 && ip -n m$1 link set eth0 up
      }
      on() { nsenter --net=/run/netns/m$1 unshare --uts sh -c 'hostname $0 && exec "$@"' m$1 "${@:2}"; }
      user() { on $1 $ordinary env HOME=/run/home$1 "${@:2}"; }
      await() {
        local end=$((SECONDS + 90))
        until "${@:2}" >answer 2>&1 && grep -q -- "$1" answer; do
          [ $SECONDS -lt $end ] || { echo "no '$1' from: ${*:2}"; return 1; }
          sleep 0.1
        done
      }
      refused() { ! "${@:2}" >answer 2>&1 && grep -q -- "$1" answer; }

      """#

    /// Runs a script that must succeed. Its processes end with it, because it is the first of a PID namespace.
    private func follow(_ script: String) async throws {
      let directory = try TemporaryDirectory(prefix: "nomadd-guide")
      let output = directory.path + "/output"
      let isRoot = geteuid() == 0
      let ordinary =
        isRoot ? "setpriv --reuid=65534 --regid=65534 --clear-groups" : "unshare --map-user=65534 --map-group=65534"
      let programs = String(try Programs.path("nomadd").dropLast("/nomadd".count))
      let process = try ChildProcess(
        ["unshare"] + (isRoot ? [] : ["--map-root-user"])
          + ["--net", "--mount", "--pid", "--kill-child", "--mount-proc", "bash", "-ec", Self.prelude + script]
          + ["guide", programs, ordinary], output: output)
      try await eventually("the end of the script", within: .seconds(300)) { process.result != nil }
      let text = try FileText.read(output)
      #expect(process.result == .exited(0), "\(text)")
      withExtendedLifetime(directory) {}
    }
  }
}
