import APIClient
import Base
import Crypto
import HTTP
import Wire

/// Asks the CA when it wants its certificates replaced (ARI, RFC 9773). That is early if it is about to revoke one.
/// Whatever it says, and if it says nothing, a certificate is also renewed by its age.
struct RenewalAdvice {
  /// By name, the time of the next question in Unix seconds.
  private var askAt: [String: Int64] = [:]

  /// Section 4.3.3 asks for six hours after an error, and 4.3.2 for limits like these on `Retry-After`.
  private static let usualSeconds: Int64 = 6 * 3600
  private static let pauseSeconds: ClosedRange<Int64> = 60...86400

  /// A record about which it is time to ask. Others than those of the present CA, without an order, get no advice.
  func next(of machine: IssuerMachine, at now: Int64) -> CertificateRecord? {
    machine.wantedNames.sorted().compactMap { machine.records[$0] }.first { record in
      let wait: Int64 = askAt[record.name, default: now] - now
      return (wait <= 0 || wait > Self.pauseSeconds.upperBound) && record.issuedBy == machine.settings.acmeServer
        && record.attempts == 0 && !record.isRenewalRequested && record.pair?.isValid(at: now) == true
    }
  }

  /// Returns whether to renew now. `get` fetches a URL. The pause outlasts a renewal, so that a CA which wants every
  /// certificate replaced at once causes no loop.
  mutating func ask(
    about record: CertificateRecord, at now: Int64, get: (String) throws -> HTTPResponse
  ) throws -> Bool {
    askAt[record.name] = now + Self.usualSeconds
    let certificate: Certificate = try Certificate(der: record.pair?.leaf ?? [])
    guard let id: String = certificate.renewalID,
      let base: String = try JSONValue(parsing: get(record.issuedBy ?? "").body)["renewalInfo"]?.string
    else { return false }
    let response: HTTPResponse = try get(base + (base.hasSuffix("/") ? "" : "/") + id)
    let window: JSONValue = try JSONValue(parsing: response.body)["suggestedWindow"] ?? .null
    guard let start: Int64 = GoTime(text: window.text("start"))?.wall.unixSeconds,
      let end: Int64 = GoTime(text: window.text("end"))?.wall.unixSeconds, start < end
    else { throw ClientError(text: "the CA's answer about \(record.name) has no valid suggestedWindow") }
    // Clients are to spread over the window. A signature's last byte is random, and the same at each question.
    let chosen: Int64 = start + (end - start) * Int64(certificate.der.last ?? 0) / 256
    guard chosen > now else { return true }
    let asked: Int64 = response.headers.first(named: "retry-after").flatMap { Int64($0) } ?? Self.usualSeconds
    askAt[record.name] = min(chosen, now + min(max(asked, Self.pauseSeconds.lowerBound), Self.pauseSeconds.upperBound))
    return false
  }
}
