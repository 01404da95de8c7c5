import Base
import HTTP

/// Watches the requests of one command, so that its failure can be explained in one place for all commands.
final class Diagnosis {
  private let transport: Transport
  private var wasAnswered = false
  private var unanswered: (address: Address, error: String)?
  private var leaderless: OutgoingRequest?

  init(_ transport: @escaping Transport) { self.transport = transport }

  func exchange(_ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse {
    do throws(TransportError) {
      let response = try transport(request, sink)
      wasAnswered = true
      if response.status >= 500, String(decoding: response.body, as: UTF8.self).contains("No cluster leader") {
        leaderless = request
      }
      return response
    } catch {
      unanswered = unanswered ?? (request.address, error.text)
      throw error
    }
  }

  /// What the user can do about a failed command; `nil` if its own message says it all. May ask the agent.
  var advice: String? {
    if let leaderless { return adviceOnQuorum(leaderless) }
    guard !wasAnswered, let (address, error) = unanswered else { return nil }
    return Self.advice(on: address, error)
  }

  private func adviceOnQuorum(_ failed: OutgoingRequest) -> String {
    var client = APIClient(address: failed.address, transport: transport)
    client.token = failed.headers.first { $0.name == "X-Nomad-Token" }?.value ?? ""
    let parameters = failed.target.drop { $0 != "?" }.dropFirst().split(separator: "&")
    client.region = parameters.first { $0.hasPrefix("region=") }.map { String($0.dropFirst("region=".count)) } ?? ""
    do throws(ClientError) {
      let report = try QuorumReportLookup.find(client.impatient)
      let sentences = [report.text("Summary"), report.text("Explanation")].filter { !$0.isEmpty }
      return (sentences + ["'nomad operator quorum' has the details."]).joined(separator: " ")
    } catch {
      return "Run 'nomad operator quorum' on a server to see why there is no leader (from here: \(error.text))."
    }
  }

  private static func advice(on address: Address, _ error: String) -> String {
    let setting = "NOMAD_ADDR or -address"
    let usual = "http://\(address.host.contains(":") ? "[\(address.host)]" : address.host):4646"
    if address.scheme != "http" { return "This command only speaks plain HTTP; set \(setting) to \(usual)." }
    if error.contains("lookup") { return "The name \(address.host.quoted) does not resolve; correct \(setting)." }
    if let service = [4647: "RPC", 4648: "gossip"][Int(address.port)] {
      return "\(address.port) is usually the \(service) port, and this command needs HTTP; set \(setting) to \(usual)."
    }
    guard error.hasPrefix("dial tcp") else {
      return "\(address.authority) did not answer in HTTP; \(setting) must name an agent's HTTP port, usually 4646."
    }
    if address.port == 80 { return "The address has no port, so it means 80; set \(setting) to \(usual)." }
    if address.text == Address.default {
      return "No agent listens on \(address.authority). Start one ('nomadd --dev' to try it out), or set \(setting) to "
        + "the address of one, such as http://10.0.0.1:4646."
    }
    return "No agent answers at \(address.authority); check that it runs, that no firewall is in the way, and "
      + "\(setting)."
  }
}
