import Base
import Flags
import Glibc
import HTTP

/// Watches the requests of one command, so that its failure can be explained in one place for all commands.
final class FailureAdvisor {
  private let transport: Transport
  private var wasAnswered = false
  /// Whether the last response was a denial.
  private var wasDenied = false
  private var hadToken = false
  private var firstFailure: (request: OutgoingRequest, error: TransportError)?
  /// The address that rejected plain HTTP because it requires HTTPS.
  private var httpsAddress: Address?
  private var tunnel: (any Tunnel)?
  private var noLeaderRequest: OutgoingRequest?
  /// The request whose argument matched no name and was then rejected as an ID prefix.
  private var invalidIDRequest: OutgoingRequest?

  /// Whether the address and the CA come from an invitation.
  var usesInvitation = false
  /// Whether that invitation gets its token from `nomad login`.
  var canLogIn = false

  init(_ transport: @escaping Transport) { self.transport = transport }

  /// Sends the request, and records any failure for `advice`.
  func exchange(_ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse {
    tunnel = request.tunnel
    do throws(TransportError) {
      let response = try transport(request, sink)
      wasAnswered = true
      wasDenied = response.status == 403
      hadToken = request.headers.contains { $0.name == "X-Nomad-Token" }
      guard response.status >= 400 else { return response }
      switch ClientError(response).code {
      case .httpsRequired: httpsAddress = request.address
      case .noLeader where response.status >= 500: noLeaderRequest = request
      case .invalidID: invalidIDRequest = request
      default: break
      }
      return response
    } catch {
      firstFailure = firstFailure ?? (request, error)
      throw error
    }
  }

  /// Advice for a failed command; `nil` if the error message suffices. May send requests to the agent.
  var advice: String? {
    if let noLeaderRequest { return adviceOnQuorum(noLeaderRequest) }
    if wasDenied, canLogIn { return "'nomad login' gets a new token, with the rights that you have now." }
    if invalidIDRequest?.target.hasPrefix("/v1/nodes?") == true {
      return "No host has this name or ID. 'nomad node status' lists the hosts."
    }
    if invalidIDRequest?.target.hasPrefix("/v1/allocations?") == true {
      return
        "This is not an ID, nor a job with an instance in this namespace. 'nomad status' lists the jobs."
    }
    if invalidIDRequest?.target.hasPrefix("/v1/deployment") == true {
      return "This is not a deployment ID. 'nomad job deployments JOB' lists those of a job."
    }
    if let tunnel, httpsAddress != nil || wasDenied && !hadToken {
      return "The user of \(tunnel.name) has no access to the cluster. Use root on a server, or an invitation."
    }
    if httpsAddress?.text == Address.default, Self.isSetUpForRoot {
      return
        "This host's agent was set up by root. Use sudo, or an invitation from 'sudo nomad acl invite' on a server."
    }
    if let httpsAddress {
      return "Set NOMAD_ADDR or -address to https://\(httpsAddress.authority), and NOMAD_CACERT or -ca-cert to its CA."
    }
    guard !wasAnswered, let (request, error) = firstFailure else { return nil }
    let address = request.address
    if usesInvitation, case .untrusted = error.tls {
      return "The invitation's CA is not that of \(address.authority), as after 'nomadd rotate-ca'. Ask for a new one."
    }
    if let tunnel, error.code.isUnreachable {
      return "SSH works, but from \(tunnel.name) no agent answers at \(address.authority); check that it runs."
    }
    if usesInvitation, error.code.isUnreachable {
      return "No server of the invitation answers. From outside their network, go through SSH: "
        + "nomad acl accept -address ssh://USER@HOST -"
    }
    // A user who names a CA expects TLS. Advising plain HTTP would send the token to any program on that port.
    if error.tls == .notTLS, request.tls.authorities != nil {
      return "\(address.authority) answers without TLS, although a CA is set for it. Send it no token: check which "
        + "program has that port, and that the agent has tls.http."
    }
    return error.tls.flatMap { Self.advice(on: $0, at: address) } ?? Self.advice(on: address, error.code)
  }

  /// Whether root would have found the local agent's address and credentials, and this user is not root.
  static var isSetUpForRoot: Bool {
    guard geteuid() != 0, let directory = SetUpFiles.directory(isRoot: true, configHome: nil, home: nil) else {
      return false
    }
    // The package's directory is closed to other users.
    return unsafe access(directory + "/" + SetUpFiles.commandEnvironment, F_OK) == 0 || errno == EACCES
  }

  /// Fetches the quorum report with the address, token and region of the failed request, and summarizes it.
  private func adviceOnQuorum(_ failed: OutgoingRequest) -> String {
    var client = APIClient(address: failed.address, transport: transport)
    client.tls = failed.tls
    client.tunnel = failed.tunnel
    client.token = failed.headers.first { $0.name == "X-Nomad-Token" }?.value ?? ""
    let parameters = failed.target.drop { $0 != "?" }.dropFirst().split(separator: "&")
    client.region = parameters.first { $0.hasPrefix("region=") }.map { String($0.dropFirst("region=".count)) } ?? ""
    do throws(ClientError) {
      let report = try QuorumReportLookup.find(client.withShortTimeouts)
      let sentences = [report.summary, report.explanation].filter { !$0.isEmpty }
      return (sentences + ["'nomad operator quorum' has the details."]).joined(separator: " ")
    } catch {
      return "Run 'nomad operator quorum' on a server to see why there is no leader (from here: \(error.text))."
    }
  }

  /// Advice on a TLS failure; `nil` if the failure suggests a wrong address instead.
  static func advice(on failure: TLSFailure, at address: Address) -> String? {
    switch failure {
    case .untrusted:
      "Set NOMAD_CACERT or -ca-cert to the CA of \(address.authority), whose certificate must be current."
    case .misnamed(let peer, let wanted)
    where PeerIdentity(names: [wanted]).region(as: .server) != nil && peer.region(as: .server) == nil:
      "The host at \(address.authority) is not a server, and must not get your token. Use the address of a server."
    case .misnamed(let peer, _):
      "Use an address that the certificate has, or set NOMAD_TLS_SERVER_NAME or -tls-server-name to \(peer)."
    case .refused:
      "The agent wants a current certificate of its CA: set NOMAD_CLIENT_CERT and NOMAD_CLIENT_KEY, or -client-cert "
        + "and -client-key. 'nomad tls cert create -cli' makes one."
    case .notTLS: "Set NOMAD_ADDR or -address to http://\(address.authority), or tls.http on the agent."
    case .incompatible: "Check tls_min_version and tls_cipher_suites of the agent."
    case .hungUp, .timedOut, .noCertificate, .broken: nil
    }
  }

  private static func advice(on address: Address, _ code: ClientError.Code) -> String {
    let setting = "NOMAD_ADDR or -address"
    if address.isSocket {
      return "No agent answers at the socket \(address.host). A task has one at secrets/api.sock while it and its "
        + "host's agent run; check \(setting)."
    }
    let host = address.host.contains(":") ? "[\(address.host)]" : address.host
    let usual = "\(address.scheme == "https" ? "https" : "http")://\(host):4646"
    if !["http", "https"].contains(address.scheme) {
      return "This command speaks HTTP and HTTPS; set \(setting) to \(usual)."
    }
    if code == .hostNotFound { return "The name \(address.host.quoted) does not resolve; correct \(setting)." }
    if let service = [4647: "RPC", 4648: "gossip"][Int(address.port)] {
      return "\(address.port) is usually the \(service) port, and this command needs HTTP; set \(setting) to \(usual)."
    }
    guard code == .connectionFailed else {
      return "\(address.authority) did not answer in HTTP; \(setting) must name an agent's HTTP port, usually 4646."
    }
    if [80, 443].contains(address.port) {
      return "The address has no port, so it means \(address.port); set \(setting) to \(usual)."
    }
    if address.text == Address.default {
      if let reason = directoryOfLocalAgent(environment).flatMap(WaitingFile.reason) {
        return reason.split(separator: "\n").map { String($0).withoutControls() }.joined(separator: "\n")
      }
      return "No agent listens on \(address.authority). Start one ('nomadd init --client', or 'nomadd --dev' to try it "
        + "out), or set \(setting) to the address of one, such as http://10.0.0.1:4646."
    }
    return "No agent answers at \(address.authority); check that it runs, that no firewall is in the way, and "
      + "\(setting). From outside its network, use ssh://USER@HOST."
  }
}
