import Base
import Client
import Glibc
import Mesh
import Reactor
import Workload

/// Runs the hooks of tasks, in other processes or on the loop's thread pool.
final class HookRunner {
  private let loop: Loop
  var nodeCredentials: NodeCredentials?
  var privateNetwork: PrivateNetworkShell?
  private let settings: RunnerSettings
  private let removal: AllocationRemoval
  private let report: (TaskID, HookOutcome) -> Void
  private var fetches: [TaskID: ProgramRun] = [:]
  private var queue: [FetchRequest] = []
  private var scripts: [Int: ProgramRun] = [:]
  private var count = 0

  private static let fetchesMax = 16
  /// The limit for a migrating disk, unless that for artifacts is higher. Their default is too low for data.
  private static let diskFilesMax: Int64 = 1_000_000
  private static let fileBytesMax = 2 << 20

  init(
    on loop: Loop, settings: RunnerSettings, removal: AllocationRemoval,
    report: @escaping (TaskID, HookOutcome) -> Void
  ) {
    self.removal = removal
    self.loop = loop
    self.settings = settings
    self.report = report
    killRecordedPrograms()
  }

  /// Kills the hooks, checks and `alloc exec` sessions that an agent leaves running. Hooks and checks run again.
  private func killRecordedPrograms() {
    for name in FileTree.names(in: settings.records) {
      let fields = name.fields(separatedBy: ".")
      guard fields[0] == "exec" || fields.last == "hook" || fields.last?.hasPrefix("check") == true else { continue }
      let record = "\(settings.records)/\(name)"
      // These end by themselves once their program is dead. Killing them first would end the program's input.
      let holdsInput = fields.last == "relay" || fields.last == "guard"
      if holdsInput { unsafe unlink(record) } else { ProgramRun.killWithChildren(record) }
    }
  }

  func perform(_ hook: TaskHook, for id: TaskID, in task: (any DriverTask)?) {
    switch hook {
    case .download(let artifact):
      var request = FetchRequest(id, artifact, settings)
      if let (reach, isTenant) = privateNetwork?.downloadRights(of: artifact.job) {
        (request.group, request.isForTenant) = (reach.downloadGroup, isTenant)
      }
      queue.append(request)
    case .fetchDisk(let url, let token, let nodeKey, let tasks):
      var request = FetchRequest(id, Artifact(source: url, destination: ""), settings)
      if !token.isEmpty { request.artifact.headers["X-Nomad-Token"] = token }
      request.diskTasks = tasks
      request.limits.unpackedFilesMax = max(request.limits.unpackedFilesMax, Self.diskFilesMax)
      request.credentials = nodeCredentials
      request.nodeKey = nodeKey
      queue.append(request)
    case .cancelFetch:
      queue.removeAll { $0.task == id }
      fetches.removeValue(forKey: id)?.cancel()
    case .answer(let query):
      loop.submitWork(in: .disk) { [settings] in
        query.kind == .file ? Self.read(query.name, of: id, in: settings.allocations) : settings.addresses(query.name)
      } completion: { [weak self] in
        self?.report(id, .answered(query, $0))
      }
    case .readHostFile(let query):
      loop.submitWork(in: .disk) {
        Self.read(onHost: query.name)
      } completion: { [weak self] in
        self?.report(id, .answered(query, $0))
      }
    case .callVault, .callConsul, .watchConsul: preconditionFailure("the runner calls Vault and Consul itself")
    case .render, .cancelRendering: preconditionFailure("the interpreters belong to TaskRunner")
    case .runScript(let script): run(script, for: id, in: task)
    case .keepLogs(let allocation): removal.keepLogs(of: allocation)
    case .synchronise: preconditionFailure("the records belong to TaskRunner")
    case .measureDisk:
      var usage = statvfs()
      guard unsafe statvfs(settings.allocations, &usage) == 0 else { return }
      let usedBlocks = Double(usage.f_blocks) - Double(usage.f_bfree)
      let usedInodes = Double(usage.f_files) - Double(usage.f_ffree)
      report(
        id,
        .diskMeasured(
          bytesPercent: 100 * usedBlocks / max(1, usedBlocks + Double(usage.f_bavail)),
          inodesPercent: 100 * usedInodes / max(1, Double(usage.f_files))))
    }
    startFetches()
  }

  func close() {
    for run in Array(fetches.values) + scripts.values { run.cancelAtShutdown() }
    // A cancelled script check is killed on the thread pool, whose waiting work a shutdown drops.
    killRecordedPrograms()
    fetches = [:]
    scripts = [:]
    queue = []
  }

  private func makeRecord(_ id: TaskID) -> String {
    count += 1
    return "\(settings.records)/\(id.allocation).\(getpid()).\(count).hook"
  }

  private func startFetches() {
    while fetches.count < Self.fetchesMax, !queue.isEmpty {
      let request = queue.removeFirst()
      let id = request.task
      let outcome = request.diskTasks.isEmpty ? HookOutcome.downloaded : HookOutcome.diskFetched
      let command = request.command(settings)
      do throws(TaskFailure) {
        if settings.confinesTasks, request.diskTasks.isEmpty {
          try TaskDirectory(settings.allocations, id).mountSecrets(megabytes: nil)
        }
        let isGit = try ArtifactSource(request.artifact).isGit
        let limit = isGit ? settings.fetching.gitTimeout : settings.fetching.httpTimeout
        // `ProgramRun` reports a timeout as the exit code -1.
        fetches[id] = try ProgramRun(command, within: limit, record: makeRecord(id), settings.supervisor, on: loop) {
          [unowned self] result, errors in
          fetches[id] = nil
          switch result {
          case .success(0): report(id, outcome(nil))
          case .success(-1): report(id, outcome("not finished within \(GoDuration.text(limit))"))
          case .success(let code): report(id, outcome(errors.isEmpty ? "exit status \(code)" : errors))
          case .failure(let error): report(id, outcome(error.text))
          }
          startFetches()
        }
      } catch {
        report(id, outcome(error.text))
      }
    }
  }

  private func run(_ script: ChangeScript, for id: TaskID, in task: (any DriverTask)?) {
    do throws(TaskFailure) {
      guard let task else { throw TaskFailure(.driver, "Task not running") }
      let command = try task.command([script.command] + script.arguments, hasTerminal: false)
      let record = makeRecord(id)
      scripts[count] = try ProgramRun(command, within: script.timeout, record: record, settings.supervisor, on: loop) {
        [unowned self, count] result, _ in
        scripts[count] = nil
        report(id, .scriptEnded(script, result))
      }
    } catch {
      report(id, .scriptEnded(script, .failure(error)))
    }
  }

  /// Only regular files, because opening or reading anything else can block forever.
  private static func read(onHost path: String) -> Result<String, TaskFailure> {
    var status = stat()
    guard !path.utf8.contains(0), unsafe stat(path, &status) == 0 else {
      return .failure(TaskFailure(.setup, "open \(path): \(TaskDirectory.reason)"))
    }
    guard status.st_mode & S_IFMT == S_IFREG, let bytes = FileBytes.readAll(path, maximum: fileBytesMax),
      let text = String(validating: bytes, as: UTF8.self)?.streamSafe
    else {
      return .failure(TaskFailure(.setup, "\(path) is not a readable text file of at most \(fileBytesMax >> 20) MiB"))
    }
    return .success(text)
  }

  /// Reads a file for a template. After symlinks are resolved, it must be in the task's directory or in `alloc/`.
  private static func read(_ path: String, of id: TaskID, in allocations: String) -> Result<String, TaskFailure> {
    do throws(FileFailure) {
      let tree = AllocationTree(allocations, id.allocation)
      let file = try tree.find("\(id.task)/\(path)", for: "open", links: .confined)
      guard
        [AllocationPath(task: id.task), AllocationPath.root.child("alloc")].contains(where: {
          $0.map(file.path.isWithin) == true
        })
      else { throw FileFailure(403, "\(path) belongs to another task") }
      guard let text = file.text(maximum: fileBytesMax) else {
        throw FileFailure(400, "\(path) is not a text file of at most \(fileBytesMax >> 20) MiB")
      }
      return .success(text)
    } catch {
      return .failure(TaskFailure(.setup, error.text))
    }
  }
}
