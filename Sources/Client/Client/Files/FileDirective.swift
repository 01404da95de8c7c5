import Base
import RPC
import Wire
import Workload

/// Identifies a reader of an allocation's files, or of this agent's log.
public struct FileReaderID: Hashable, Sendable {
  enum Requester: Hashable {
    case server(StreamHandle)
    /// This agent's HTTP API.
    case own(ForwardID)
  }

  let requester: Requester

  init(_ requester: Requester) { self.requester = requester }
}

/// Identifies a server's query about an allocation.
public struct FileQueryID: Hashable, Sendable {
  let request: RequestID
}

/// What the client wants its I/O layer to do with the files of allocations.
public enum FileDirective: Hashable, Sendable {
  /// Respond with `answerFiles`.
  case ask(FileQueryID, FileQuery)
  /// Send the content with `sendFile` and end with `endFile`.
  case open(FileReaderID, FileRequest)
  /// Like `open`, but sends the ephemeral disk as a tar archive.
  case snapshot(FileReaderID, AllocationID, tasks: [String])
  /// Run a program in a task; its output is sent like file content.
  case execute(FileReaderID, ExecRequest)
  /// Input for a program. Call `recordRead` as the program reads it; until then the sender is held back.
  case input(FileReaderID, ExecInput)
  /// The reader has caught up after `sendFile` returned false.
  case resume(FileReaderID)
  /// The task whose log is followed has ended: send the rest, and then call `endFile`.
  case stopFollowing(FileReaderID)
  /// The reader is gone.
  case close(FileReaderID)
}

/// A question about an allocation that has a single reply.
public enum FileQuery: Hashable, Sendable {
  /// Answer: `Files`
  case list(AllocationID, path: String)
  /// What the task's container has written at a path of its own. Answer: `Files`
  case written(TaskID, path: String)
  /// Answer: `Info`
  case stat(AllocationID, path: String)
  /// Resource usage of these tasks; answer: `Stats`
  case usage(AllocationID, tasks: [String])
}

/// Why a file cannot be read, with the matching HTTP status.
public struct FileFailure: Error, Hashable, Sendable {
  /// An HTTP status code, such as 404.
  public var status: Int
  /// The message as the caller reads it.
  public var text: String

  public init(_ status: Int, _ text: String) {
    self.status = status
    self.text = text
  }
}

/// `FileSystem.Logs` and `FileSystem.Stream`.
public struct FileRequest: Hashable, Sendable {
  /// What is read: the log of a task, or one file of the allocation.
  public enum Content: Hashable, Sendable {
    /// The numbered log files of a task, as one; `stream` is `stdout` or `stderr`.
    case log(task: String, stream: String)
    case file(path: String)
  }

  /// The allocation whose directory is read.
  public var allocation: AllocationID
  public var content: Content
  /// In bytes, from the start or, with `isFromEnd`, from the end.
  public var offset: Int64
  /// The offset counts back from the end.
  public var isFromEnd: Bool
  /// Maximum number of bytes; 0: no limit.
  public var limit: Int64
  /// Send the content itself instead of JSON frames.
  public var isPlain: Bool
  /// Keep reading as the file grows.
  public var follows: Bool
  /// The directory was garbage collected: read what `keepLogs` has taken out of it.
  public var isCollected = false
  /// Send a log as `TimedOutput`.
  public var wantsTimes = false

  /// A request for plain bytes, without a limit and without following the file.
  public init(_ allocation: AllocationID, _ content: Content, offset: Int64 = 0, isFromEnd: Bool = false) {
    self.allocation = allocation
    self.content = content
    self.offset = offset
    self.isFromEnd = isFromEnd
    limit = 0
    isPlain = true
    follows = false
  }
}

extension RPCMethod {
  /// A non-streaming call from a server about one allocation.
  var isAboutAllocation: Bool {
    switch self {
    case .allocationsChecks: true
    case .fileSystemList, .fileSystemStat, .allocationsStats, .allocationsRestart, .allocationsSignal: true
    default: self == .allocationsCollect
    }
  }
}

extension ClientMachine {
  /// The answer to `.ask`: the encoded reply, or a failure.
  public mutating func answerFiles(
    _ id: FileQueryID, _ result: Result<[UInt8], FileFailure>, at now: Instant, effects: inout Effects
  ) {
    switch result {
    case .success(let reply): answer(id.request, .reply(reply), at: now, effects: &effects)
    case .failure(let error): answer(id.request, .failure(error), at: now, effects: &effects)
    }
  }
}
