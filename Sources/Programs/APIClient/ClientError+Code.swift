import Archive
import Base

extension ClientError {
  /// The failures that some command treats differently from the rest.
  package enum Code: Equatable, Sendable {
    case hostNotFound
    /// The CLI could not connect to the agent, or the agent could not connect to forward the request.
    case connectionFailed
    /// One side rejected the other during the TLS handshake, so the request was not carried out.
    case handshakeRejected
    case httpsRequired
    case aclDisabled
    case noLeader
    /// A new leader is not ready yet, and has not carried the request out.
    case leaderNotReady
    /// The leader has changed while it worked on the request, which may have taken effect.
    case leadershipLost
    case noPathToRegion
    /// A client agent got a request that only servers handle.
    case notAServer
    /// The prefix of an ID is not hexadecimal.
    case invalidID
    /// A job cannot be scaled while it has an active deployment.
    case scalingBlocked
    /// The region accepts no global token until it has replicated its ACLs.
    case tokenSuspended
    /// The job's modify index is not that of `-check-index`.
    case jobIndexConflict(explanation: String)
    case other

    /// Classifies an agent's error. Nomad's API sends no codes, so this is the one place that searches a message.
    package init(status: Int, message: String) {
      if status == 400, message.hasPrefix("Client sent an HTTP request to an HTTPS") {
        self = .httpsRequired
      } else if message.hasSuffix("ACL support disabled") {
        self = .aclDisabled
      } else if status == 501, message == "Invalid method" {
        self = .notAServer
      } else if let range = message.firstRange(of: "Enforcing job modify index") {
        self = .jobIndexConflict(explanation: String(message[range.lowerBound...]))
      } else if message.contains(TokenSuspension.reason) {
        self = .tokenSuspended
      } else if message.contains("No cluster leader") {
        self = .noLeader
      } else if status == 500, message.contains("Not ready to serve consistent reads") {
        self = .leaderNotReady
      } else if status == 500, message.contains("leadership lost") || message.contains("not the leader") {
        self = .leadershipLost
      } else if message.contains("No path to region") {
        self = .noPathToRegion
      } else if status == 500, message.contains("Invalid UUID") {
        self = .invalidID
      } else if status == 400, message.contains("scaling blocked due to active deployment") {
        self = .scalingBlocked
      } else if message.contains("dial tcp") {
        self = .connectionFailed
      } else {
        self = .other
      }
    }

    package init(_ failure: TLSFailure) {
      switch failure {
      case .hungUp, .notTLS, .noCertificate, .untrusted, .misnamed, .refused, .incompatible: self = .handshakeRejected
      case .timedOut, .broken: self = .other
      }
    }

    package var isUnreachable: Bool { self == .hostNotFound || self == .connectionFailed }
  }
}
