import APIClient
import Base
import Wire

/// Explains why lego has delivered no certificate. lego has one exit code for all errors, so this reads its log.
struct OrderFailure {
  /// The phrases of lego's log that decide the explanation.
  private enum Phrase: String, CaseIterable {
    case acmeError = "urn:ietf:params:acme:error:"
    case noDirectory = "get directory at"
    case unknownProvider = "unrecognized DNS provider"
    case missingCredentials = "some credentials information are missing"
    case notPresented = "error presenting token"
    case notPropagated = "time limit exceeded"
    case unknownFlag = "flag provided but not defined"
    case needsAddress = "You have to pass an account"
    case validated = "Validations succeeded"
  }

  /// The regular expressions for the parts of the log that may leave the lego task. The errors of a DNS provider are
  /// not among them, because they can quote its credentials.
  static let publicPatterns = Phrase.allCases.map { phrase in
    phrase.rawValue + ([.acmeError, .noDirectory, .missingCredentials].contains(phrase) ? ".*" : "")
  }

  /// What lego logs as soon as the CA has asked for a pause.
  static let rateLimit: String = Phrase.acmeError.rawValue + "rateLimited"

  /// Two services that give every IP address a name. All users of each share one quota at Let's Encrypt.
  private static let sharedDomains: [String: String] = ["sslip.io": "nip.io", "nip.io": "sslip.io"]

  private static let readLog =
    "run 'nomad exec -namespace ingress -task lego -job certificates cat /secrets/failure.log' for details"

  let log: String
  let name: String
  let usesDNSChallenge: Bool

  /// Whether the CA may have issued a certificate, or has asked for a pause.
  var needsLongDelay: Bool {
    Phrase.allCases.allSatisfy { text(after: $0) == nil } || text(after: .validated) != nil
      || text(after: .acmeError)?.hasPrefix("rateLimited") == true
  }

  /// When the CA's rate limit ends, in Unix seconds. lego does not log the header `Retry-After`, but Let's Encrypt
  /// repeats it in its message, as `retry after 2027-01-31 23:59:59 UTC`.
  var rateLimitEnd: Int64? {
    guard let error: String = text(after: .acmeError), error.hasPrefix("rateLimited"),
      let start: String.Index = error.firstRange(of: "retry after ")?.upperBound
    else { return nil }
    return GoTime(text: String(error[start...].prefix(19)).replacing(" ", with: "T") + "Z")?.wall.unixSeconds
  }

  var problem: IngressProblem {
    if let error = text(after: .acmeError) { return refusal(error) }
    if let detail = text(after: .noDirectory) {
      return IngressProblem(
        "The ACME server cannot be reached (\(detail)).",
        forOperator: "Check -acme-server, -acme-ca and the firewall, \(thenRenew)")
    }
    if text(after: .unknownFlag) != nil {
      return IngressProblem(
        "The image does not have lego 4.",
        forOperator: "Run 'nomad ingress update -lego-image \(IngressJob.certificates.defaultImage)', \(thenRenew)")
    }
    if text(after: .needsAddress) != nil {
      return IngressProblem(
        "This older lego needs an e-mail address.", forOperator: "Run 'nomad ingress init -email ADDRESS', \(thenRenew)"
      )
    }
    if text(after: .unknownProvider) != nil {
      return IngressProblem(
        "lego does not know the DNS provider.",
        forOperator: "Repeat 'nomad ingress init' with another -dns, \(thenRenew)")
    }
    if let names = text(after: .missingCredentials) {
      return IngressProblem(
        "The DNS provider needs \(names).",
        forOperator: "Store that with 'nomad var put -namespace ingress dns NAME=VALUE', or with 'nomad var set' if "
          + "the variable exists, \(thenRenew)")
    }
    if text(after: .notPresented) != nil || text(after: .notPropagated) != nil, usesDNSChallenge {
      return IngressProblem(
        "The DNS provider has not published the challenge for \(name).",
        forOperator: "Check its credentials in the variable dns, or \(Self.readLog).")
    }
    return IngressProblem(
      "lego has ended without a usable certificate for \(name).",
      forOperator: "Wait for the next attempt, or \(Self.readLog).")
  }

  /// Explains an error of RFC 8555, section 6.7, which lego prints as `TYPE :: DETAIL`.
  private func refusal(_ error: String) -> IngressProblem {
    let type = error.prefix(while: \.isLetter)
    let detail = error[type.endIndex...].drop { " :".contains($0) }
    switch type {
    case "connection", "dns", "unauthorized", "incorrectResponse", "tls":
      let repair =
        usesDNSChallenge
        ? "Check that the DNS provider serves the name's zone"
        : "Point all A and AAAA records of the name at this cluster's hosts and open port 80"
      return IngressProblem("The CA could not validate \(name) (\(detail)).", forOperator: "\(repair), \(thenRenew)")
    case "rateLimited":
      let alternative: String? = Self.sharedDomains.first { name.hasSuffix("." + $0.key) }.map { own, other in
        ", or run 'nomad ingress init -domain \(other)' and use the name \(name.dropLast(own.count))\(other)"
      }
      return IngressProblem(
        "The CA is rate-limiting orders for \(name) (\(detail)).",
        remedy: "Wait for the next attempt\(alternative ?? "").")
    default:
      return IngressProblem(
        "The CA has refused the order for \(name) (\(detail)).",
        forOperator: "Fix the problem that the CA reports, \(thenRenew)")
    }
  }

  private var thenRenew: String { "then run \(IngressProblem.renewCommand(name))." }

  /// Returns the rest of the last line with the phrase. lego logs a bad nonce too, but then retries by itself.
  private func text(after phrase: Phrase) -> String? {
    let line = log.split(separator: "\n").last { $0.hasPrefix(phrase.rawValue) && !$0.contains("error:badNonce") }
    return line.map { line in
      String(line.dropFirst(phrase.rawValue.count).drop { " :".contains($0) }.prefix(500)).withoutControls()
    }
  }
}
