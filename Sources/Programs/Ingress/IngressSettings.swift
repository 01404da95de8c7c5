import Base
import Crypto
import HTTP
import IngressRecords

/// Why a name has no route or no certificate. Both parts are full sentences without secrets.
package struct IngressProblem: Error, Equatable, CustomStringConvertible {
  var cause: String
  let remedy: String
  /// Whether the remedy needs access to the namespace of the ingress, which the owner of a job may lack.
  var needsOperator = false

  package init(_ cause: String, remedy: String) {
    self.cause = cause
    self.remedy = remedy
  }

  init(_ cause: String, forOperator remedy: String) {
    self.init(cause, remedy: remedy)
    needsOperator = true
  }

  package var description: String { cause + " " + remedy }
}

/// A domain that the operator has given to some namespaces: one value of `-domain`.
package struct AllowedDomain: Equatable, Sendable {
  /// The limit that keeps the path of a certificate's variable within 128 bytes.
  static let nameBytesMax = 120

  /// `example.com` covers itself and all names below it, and `*.example.com` the names directly below it.
  package let pattern: String
  let namespaces: [String]

  /// Parses `DOMAIN[=NAMESPACE,...]`.
  package init(_ text: String) throws(IngressProblem) {
    let halves = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
    pattern = halves[0].lowercased()
    namespaces = halves.count == 1 ? ["default"] : halves[1].split(separator: ",").map(String.init)
    guard Self.isHostName(String(pattern.trimmingPrefix("*."))), !namespaces.isEmpty,
      namespaces.allSatisfy({ $0.isAlphanumeric(or: "-") })
    else {
      throw IngressProblem(
        "The domain \(text.quoted) is not valid.", remedy: "Write example.com, or example.com=NAMESPACE.")
    }
  }

  package var isWildcard: Bool { pattern.hasPrefix("*.") }

  /// The domain in the form of `-domain`, once for each namespace.
  package var grants: [String] { namespaces.map { "\(pattern)=\($0)" } }

  func covers(_ name: String) -> Bool {
    isWildcard ? Self.wildcard(for: name) == pattern : name == pattern || name.hasSuffix("." + pattern)
  }

  static func wildcard(for name: String) -> String { "*" + name.drop { $0 != "." } }

  /// Whether the text is a DNS name, and not an IP address.
  package static func isHostName(_ text: String) -> Bool {
    let labels = text.split(separator: ".", omittingEmptySubsequences: false)
    return text.utf8.count <= nameBytesMax && labels.last?.contains(where: \.isLetter) == true
      && labels.allSatisfy { $0.isAlphanumeric(or: "-") && $0.count < 64 && $0.first != "-" && $0.last != "-" }
  }
}

/// The settings that the ingress reads while it runs. They are stored in a Nomad variable instead of the job, so that
/// adding a domain does not restart the proxies.
package struct IngressSettings: Equatable, Sendable {
  package var domains: [AllowedDomain]
  var acmeServer: String
  package var usesDNSChallenge: Bool
  package var httpPort: Int
  package var httpsPort: Int
  /// The secret with which the issuer lists the routers of a proxy.
  var proxyToken: String
  /// The range of the cluster's private network; nil if it has none.
  package var privateRange: String?
  /// The addresses and networks of the proxies in front, whose word on the visitor's address and scheme counts.
  package var trustedProxies: [String] = []
  /// The address that follows the healthy hosts; empty for none.
  package var floatingAddress: String = ""
  /// A `FailoverHook.Name`, or the path of a program; empty for none.
  package var hook: String = ""
  /// The names whose DNS records the hook keeps.
  package var records: [String] = []

  package init(
    domains: [AllowedDomain], acmeServer: String, usesDNSChallenge: Bool = false, httpPort: Int = 80,
    httpsPort: Int = 443, proxyToken: String = ""
  ) {
    self.domains = domains
    self.acmeServer = acmeServer
    self.usesDNSChallenge = usesDNSChallenge
    self.httpPort = httpPort
    self.httpsPort = httpsPort
    self.proxyToken = proxyToken
  }

  /// The settings that are also in lego's arguments. The issuer's job has a copy in `ACME_SETUP`, which the issuer
  /// compares with this value to find out whether lego runs with the current settings.
  var acmeSetup: String { (usesDNSChallenge ? "dns " : "http ") + acmeServer }

  package var namespaces: [String] { Set(domains.flatMap(\.namespaces)).sorted() }

  /// One sentence for each domain that several namespaces were given.
  var sharingWarnings: [String] {
    Dictionary(grouping: domains, by: \.pattern).sortedByKey.compactMap { pattern, grants in
      let holders = Set(grants.flatMap(\.namespaces)).sorted()
      guard holders.count > 1 else { return nil }
      return "The namespaces \(holders.joined(separator: ", ")) share \(pattern), and can take each other's requests "
        + "in it; unless they trust each other, give each a domain of its own."
    }
  }

  /// Returns the most specific domain that covers the name, if that domain was given to the namespace.
  func domain(of name: String, in namespace: String) -> AllowedDomain? {
    let pattern = pattern(covering: name)
    return domains.first { $0.pattern == pattern && $0.namespaces.contains(namespace) }
  }

  /// Returns the pattern of the most specific domain that covers the name.
  func pattern(covering name: String) -> String? {
    func specificity(_ domain: AllowedDomain) -> Int { domain.pattern.trimmingPrefix("*").count }
    return domains.filter { $0.covers(name) }.max { left, right in specificity(left) < specificity(right) }?.pattern
  }

  /// Returns the name of the certificate that serves a host name: the name itself, or a wildcard.
  func certificateName(of host: String) -> String {
    pattern(covering: host).flatMap { $0.hasPrefix("*") ? $0 : nil } ?? host
  }

  /// Returns why the namespace may not use the name; `nil` if it may.
  func refusal(of host: String, in namespace: String) -> IngressProblem? {
    guard AllowedDomain.isHostName(host) else {
      return IngressProblem(
        "The name is not a host name of at most \(AllowedDomain.nameBytesMax) characters.",
        remedy: "Use letters, digits, hyphens and dots in the rule.")
    }
    guard domain(of: host, in: namespace) == nil else { return nil }
    return IngressProblem(
      "The namespace \(namespace) may not use the name \(host).",
      forOperator: "Change the rule, or run 'nomad ingress init -domain \(host)=\(namespace)'.")
  }

  /// The text by which Traefik's API finds the routers of a namespace. No other namespace can guess it.
  func label(of namespace: String) -> String { String((proxyToken + namespace).sha256.prefix(16)) }

  static let jobLabelLength = 28

  /// The part of a router's name by which its requests are counted for a job. It begins with the namespace's label.
  func label(ofJob job: String, in namespace: String) -> String {
    String((label(of: namespace) + job.sha256).prefix(Self.jobLabelLength))
  }

  func url(of name: String, isSecure: Bool) -> String {
    isSecure
      ? "https://" + name + (httpsPort == 443 ? "" : ":\(httpsPort)")
      : "http://" + name + (httpPort == 80 ? "" : ":\(httpPort)")
  }
}

extension IngressSettings {
  init(items: [String: String]) throws(IngressProblem) {
    guard let domains = items["domains"], let server = items["acme_server"],
      let token = items["proxy_token"], token.isAlphanumeric(or: ""),
      let httpPort = Int(items["http_port", default: ""]), let httpsPort = Int(items["https_port", default: ""])
    else {
      throw IngressProblem(
        "The settings of the ingress are missing or incomplete.", remedy: "Run 'nomad ingress init'.")
    }
    self.init(
      domains: try domains.split(separator: " ").map { text throws(IngressProblem) in try AllowedDomain(String(text)) },
      acmeServer: server, usesDNSChallenge: items["challenge"] == "dns", httpPort: httpPort, httpsPort: httpsPort,
      proxyToken: token)
    privateRange = items["private_range"]
    trustedProxies = items["trusted_proxies", default: ""].split(separator: " ").map(String.init)
    floatingAddress = items[SiteAddress.addressSetting, default: ""]
    hook = items[SiteAddress.hookSetting, default: ""]
    records = items["records", default: ""].split(separator: " ").map(String.init)
  }

  var items: [String: String] {
    [
      "domains": domains.flatMap(\.grants).joined(separator: " "), "acme_server": acmeServer,
      "challenge": usesDNSChallenge ? "dns" : "http", "http_port": "\(httpPort)", "https_port": "\(httpsPort)",
      "proxy_token": proxyToken, "private_range": privateRange ?? "",
      "trusted_proxies": trustedProxies.joined(separator: " "), SiteAddress.addressSetting: floatingAddress,
      SiteAddress.hookSetting: hook, "records": records.joined(separator: " "),
    ].filter { !$0.value.isEmpty }
  }
}

extension [String] {
  var byteCount: Int { map(\.utf8.count).reduce(0, +) }
}

extension StringProtocol {
  /// The SHA-256 in hexadecimal.
  var sha256: String {
    guard let digest = Digest.sha256.of(Array(utf8)) else { preconditionFailure("OpenSSL offers no SHA-256") }
    return digest.hexadecimal
  }

  func clipped(to bytes: Int) -> String { String(decoding: utf8.prefix(bytes), as: UTF8.self) }

  /// Whether the text is not empty, and has only ASCII letters, digits and the given punctuation.
  package func isAlphanumeric(or punctuation: String) -> Bool {
    !isEmpty && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
  }
}
