import Base
import Workload

/// What the shell does to see whether a service works.
public struct CheckRequest: Hashable, Sendable {
  public var address: SocketAddress
  public var timeout: Interval
  /// Otherwise it is enough that a connection is accepted.
  public var isHTTP = false
  public var method = "GET"
  public var path = "/"
  public var headers: NameMap<[String]> = [:]
  public var body = ""
}

public enum CheckOutcome: Hashable, Sendable {
  case connected
  case answered(status: Int)
  case failed(String)

  /// Nil when the check has passed.
  var problem: String? {
    switch self {
    case .connected: nil
    case .answered(let status): status < 400 ? nil : "HTTP status \(status)"
    case .failed(let text): text
    }
  }
}

/// A `check` block.
struct ServiceCheck: Hashable, Sendable {
  let name: String
  /// Empty for a service of the group.
  let task: String
  let interval: Interval
  let countsForHealth: Bool
  /// So many failures in a row restart the task; 0 for never.
  let restartLimit: Int64
  let grace: Interval
  private(set) var request: CheckRequest

  init(
    _ block: DriverValue, of task: String, host: String, port: UInt16, text: (DriverValue) -> String
  ) throws(TaskFailure) {
    let name = text(block["Name"])
    let type = text(block["Protocol"]) == "https" ? "https" : text(block["Type"])
    guard type == "http" || type == "tcp" else {
      throw TaskFailure(.validation, "check \(name.quoted): this client runs only http and tcp checks, not \(type)")
    }
    guard let address = host.isEmpty || host == "localhost" ? .loopback : IPAddress(host) else {
      throw TaskFailure(
        .validation, "check \(name.quoted): \(host.quoted) is not an IP address; give the check address_mode \"host\"")
    }
    self.name = name
    self.task = task
    interval = max(block["Interval"].interval ?? .zero, .seconds(1))
    countsForHealth = block["OnUpdate"].string != "ignore"
    restartLimit = block["CheckRestart"]["Limit"].int64 ?? 0
    grace = block["CheckRestart"]["Grace"].interval ?? .zero
    request = CheckRequest(
      address: SocketAddress(address, port: port), timeout: max(block["Timeout"].interval ?? .zero, .seconds(1)),
      isHTTP: type == "http", body: block["Body"].string)
    if !block["Method"].string.isEmpty { request.method = text(block["Method"]) }
    request.path += text(block["Path"]).trimmingPrefix("/").replacing(" ", with: "%20")
    for (name, values) in block["Header"].members { request.headers[name] = values.elements.map(text) }
    let head = [request.method, request.path] + request.headers.flatMap { [$0.name] + $0.value }
    guard head.joined().utf8.allSatisfy({ $0 >= 0x20 }) else {
      throw TaskFailure(.validation, "check \(name.quoted): control character in the method, the path or a header")
    }
  }
}

/// A check while its service is offered.
struct CheckRun: Sendable {
  let check: ServiceCheck
  /// Tells its outcomes from those that belong to an earlier run of the task.
  let number: Int
  var graceEndsAt: Instant
  /// Nil while the shell is at it.
  var nextAt: Instant?
  var problem: String? = "no result yet"
  var failures: Int64 = 0
}
