import Daemon
import Glibc
import Migration
import SetUp

let words = CommandLine.arguments.dropFirst()
// The `container-*`, `task-*`, `job-parser`, `volume-worker` and `dns-standby` commands are the agent's subprocesses.
if words.first == "container-exec" { exit(runContainerRelay(arguments: words.dropFirst())) }
if words.starts(with: ["operator", "raft", "recover"]) { exit(runRecover(arguments: words.dropFirst(3))) }
if words.starts(with: ["operator", "discover"]) { exit(runDiscover(arguments: words.dropFirst(2))) }
if words.starts(with: ["config", "validate"]) { exit(runValidate(arguments: words.dropFirst(2))) }
if words.first == "migrate" { exit(runMigrationCheck(arguments: words.dropFirst())) }
if words.first == "prepare-service" { exit(runServicePreparation(arguments: Array(words.dropFirst()))) }
if words.first == "task-supervisor" { exit(runTaskSupervisor()) }
if words.first == "container-logs" { exit(runStandbyLogger(arguments: words.dropFirst())) }
if words.first == "dns-standby" { exit(runStandbyNameServer(arguments: words.dropFirst())) }
if words.first == "task-mounts" { exit(runMountPreparation(arguments: words.dropFirst())) }
if words.first == "job-parser" { exit(runJobParser()) }
if words.first == "task-interpreter" { exit(runTaskInterpreter()) }
if words.first == "task-fetcher" { exit(runTaskFetcher()) }
if words.first == "task-archiver" { exit(runTaskArchiver(arguments: words.dropFirst())) }
if words.first == "task-disk-mover" { exit(runDiskMover(arguments: words.dropFirst())) }
if words.first == "volume-worker" { exit(runVolumeWorker(arguments: words.dropFirst())) }
if words.first == "task-port-relay" { exit(runPortRelay(arguments: words.dropFirst())) }
if words.first == "task-input-guard" { exit(runInputGuard(arguments: words.dropFirst())) }
// `runSetUp` returns nil unless the arguments name a setup command, such as `init` or `join`. `_exit` skips the exit
// handlers, which would free OpenSSL's state while another thread may still use it. The agent has no buffered output to
// flush.
_exit(runSetUp(arguments: words) ?? runAgent(arguments: Array(words), prepare: applySecret))
