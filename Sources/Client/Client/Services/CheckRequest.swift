import Base
import Workload

/// A health check for the I/O layer to run.
public struct CheckRequest: Hashable, Sendable {
  /// The `type` of a `check` block.
  public enum Kind: String, Sendable {
    case tcp, http, grpc, script
  }

  /// How the service is probed.
  public var kind: Kind
  /// An IP address or a name.
  public var host: String
  /// The TCP port that is probed.
  public var port: UInt16
  /// The check fails if it has no result after this long.
  public var timeout: Interval
  public var usesTLS = false
  /// False accepts any certificate. Used only with `usesTLS`.
  public var verifiesCertificate = true
  /// The name in the certificate, if it is not `host`.
  public var serverName = ""
  /// The method of an HTTP check.
  public var method = "GET"
  /// The path of an HTTP check.
  public var path = "/"
  /// The headers of an HTTP check, each with all its values.
  public var headers: NameMap<[String]> = [:]
  /// The request body of an HTTP check; empty for none.
  public var body = ""
  /// The service that a gRPC check asks about; empty for the whole server.
  public var grpcService = ""
  /// The program of a script check, with its arguments.
  public var command: [String] = []
  /// The `accessKey` of the job that asks for it.
  public var job = JobKey()

  /// Only this much of a response body or of a script's output is kept.
  public static let outputBytesMax = 3 << 10
  static let headerBytesMax = 64 << 10
  /// The limit for the path and for each name, after interpolation.
  static let textBytesMax = 16 << 10

  /// `host:port`, with an IPv6 host in brackets.
  public var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// What one run of a check found. `problem` says whether that is a failure.
public enum CheckOutcome: Hashable, Sendable {
  case connected
  case answered(status: Int, body: String = "")
  case exited(code: Int, output: String)
  case failed(String)

  /// Nil when the check has passed.
  var problem: String? {
    switch self {
    case .connected: nil
    case .answered(let status, _): status < 400 ? nil : "HTTP status \(status)"
    case .exited(let code, _): code == 0 ? nil : "exit code \(code)"
    case .failed(let text): text
    }
  }

  /// What Consul counts as a warning.
  var isWarning: Bool {
    switch self {
    case .answered(429, _), .exited(1, _): true
    case .connected, .answered, .exited, .failed: false
    }
  }

  func output(of kind: CheckRequest.Kind) -> String {
    switch self {
    case .connected, .answered(200, _): "nomad: \(kind) ok"
    case .answered(_, let text), .exited(_, let text): text
    case .failed(let text): "nomad: \(text)"
    }
  }
}
