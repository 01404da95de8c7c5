import Base
import Workload

/// A health check for the shell to run.
public struct CheckRequest: Hashable, Sendable {
  public enum Kind: String, Sendable {
    case tcp, http, grpc, script
  }

  public var kind: Kind
  /// An IP address or a name.
  public var host: String
  public var port: UInt16
  public var timeout: Interval
  public var usesTLS = false
  public var verifiesCertificate = true
  /// The name in the certificate, if it is not `host`.
  public var serverName = ""
  public var method = "GET"
  public var path = "/"
  public var headers: NameMap<[String]> = [:]
  public var body = ""
  public var grpcService = ""
  /// The program of a script check, with its arguments.
  public var command: [String] = []

  public static let maximumOutputBytes = 3 << 10

  public var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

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
