import Base
import History
import JSON
import Templates
import Workload

/// Auxiliary work for a task that needs the disk or another program. Each comment names the outcome.
public enum TaskHook: Hashable, Sendable {
  /// `.downloaded`
  case download(Artifact)
  /// Fetches the ephemeral disk of an allocation on another node: `.diskFetched`. `nodeKey` is that node's
  /// `NodeKey.attribute`, and empty if it has none.
  case fetchDisk(url: String, token: String, nodeKey: String, tasks: [String])
  /// Cancels a `download` or a `fetchDisk`, without an outcome.
  case cancelFetch
  /// Answers a template's query about this host: `.answered`.
  case answer(TemplateQuery)
  /// Like `answer`, but for a file anywhere on the host, which the operator has allowed.
  case readHostFile(TemplateQuery)
  /// Starts a watch that sends `.readFromConsul` on every change, and that ends unless this hook is repeated every
  /// minute. `token` is nil for the agent's, and empty for none.
  case watchConsul(TemplateQuery, token: String?)
  /// Sends a request about the token of this identity. `.calledConsul` follows even if the request fails.
  case callConsul(IdentityRequest, ConsulTokenCall)
  /// Sends a request to Vault. `.calledVault` follows even if the request fails.
  case callVault(VaultCall)
  /// Evaluates a task's templates in another process: `.rendered`. The I/O layer should share that time fairly among
  /// jobs.
  indirect case render(TemplateWork)
  /// Cancels a `render`, without an outcome.
  case cancelRendering
  /// Runs the `change_script` of a template in the task: `.scriptEnded`.
  case runScript(ChangeScript)
  /// Takes the logs out of an allocation's directory, before that is removed. It has no outcome.
  indirect case keepLogs(LoggedAllocation)
  /// `.diskMeasured`
  case measureDisk
  /// Waits until the record of the allocation would survive a power cut: `.synchronised`.
  case synchronise
}

/// The result of a `TaskHook`. A `failure` is nil on success.
public enum HookOutcome: Hashable, Sendable {
  case downloaded(failure: String?)
  case diskFetched(failure: String?)
  case answered(TemplateQuery, Result<String, TaskFailure>)
  case readFromConsul(TemplateQuery, Result<JSONValue, TaskFailure>)
  case calledConsul(IdentityRequest, ConsulMachine.Reply)
  /// The number is the `VaultCall.number` of the request.
  case calledVault(UInt64, VaultReply)
  case rendered(TemplateWork.Outcome)
  /// The exit code, which is -1 after a timeout.
  case scriptEnded(ChangeScript, Result<Int, TaskFailure>)
  /// How full the allocations' file system is.
  case diskMeasured(bytesPercent: Double, inodesPercent: Double)
  /// A file system is getting full. No hook asks for this outcome.
  indirect case diskSurveyed(DiskSurvey)
  case synchronised
}

/// An `artifact` block with its variables replaced.
public struct Artifact: Hashable, Sendable {
  /// Usually a URL.
  public var source: String
  /// Relative to the task's directory.
  public var destination: String
  /// `any`, `file` or `dir`.
  public var mode = "any"
  /// The block's `options`, such as `checksum`.
  public var options: NameMap<String> = [:]
  /// Sent with HTTP requests.
  public var headers: NameMap<String> = [:]
  /// Whether the server's certificate is accepted unchecked.
  public var isInsecure = false
  /// Empty: the agent's user.
  public var owner = ""
  /// The `accessKey` of the job that asks for it.
  public var job = JobKey()

  public init(source: String, destination: String) {
    self.source = source
    self.destination = destination
  }
}

/// The `change_script` of a template: a command that runs in the task when the template has changed.
public struct ChangeScript: Hashable, Sendable {
  /// The program to run, without its arguments.
  public let command: String
  /// The block's `args`.
  public let arguments: [String]
  /// Positive: 5 s if the block has none.
  public let timeout: Interval
  let failsTask: Bool
  let runsAtStart: Bool

  init(_ block: ChangeScriptBlock) {
    command = block.command
    arguments = block.arguments
    timeout = block.timeout > .zero ? block.timeout.bounded : .seconds(5)
    failsTask = block.failsTask
    runsAtStart = block.runsAtStart
  }
}

/// A host volume as a task sees it.
public struct TaskMount: Hashable, Sendable {
  /// The path on the host.
  public let source: String
  /// The path in the task.
  public let destination: String
  public let isReadOnly: Bool
  /// `rprivate`, `rslave` or `rshared`.
  public let propagation: String
}

extension TaskMount {
  /// The mount for a `volume_mount` block, whose `propagation_mode` is `mode`.
  package init(source: String, destination: String, isReadOnly: Bool, mode: String) {
    self.init(
      source: source, destination: destination.isAbsolutePath ? destination : "/" + destination, isReadOnly: isReadOnly,
      propagation: ["host-to-task": "rslave", "bidirectional": "rshared"][mode] ?? "rprivate")
  }
}
