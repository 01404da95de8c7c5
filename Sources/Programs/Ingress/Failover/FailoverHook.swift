import APIClient
import Base
import Descriptors
import HTTP
import IngressRecords

/// One run of the hook: it moves the floating address at a provider, or sets DNS records. Each can be repeated.
package struct FailoverHook {
  /// The hooks that are built in.
  package enum Name: String, CaseIterable {
    case hetzner, digitalocean, cloudflare, rfc2136

    /// Whether it needs `-floating-ip`. The others need `-record`.
    package var movesAddress: Bool { self == .hetzner || self == .digitalocean }
  }

  /// Runs these words with these further variables, and throws unless the program succeeds.
  package typealias Program = ([String], [String: String]) throws -> Void

  let record: SiteAddress
  let settings: IngressSettings
  let call: any IngressCall
  private let credentials: [String: String]
  private let directory: String
  private let start: Program

  /// How long resolvers keep a record, in seconds. It is the least that Cloudflare's plans all allow.
  static let timeToLive: Int64 = 60

  init(
    _ record: SiteAddress, _ settings: IngressSettings, _ credentials: [String: String], directory: String,
    _ call: any IngressCall, start: @escaping Program
  ) {
    self.record = record
    self.settings = settings
    self.credentials = credentials.mapValues { $0.trimmed() }
    self.directory = directory
    self.call = call
    self.start = start
  }

  func run() throws {
    guard !record.healthy.isEmpty else { throw ClientError(text: "no healthy host has a valid public_address") }
    switch Name(rawValue: settings.hook) {
    case .hetzner: try moveAtHetzner(api(token: "HCLOUD_TOKEN", url: "HCLOUD_ENDPOINT", "https://api.hetzner.cloud/v1"))
    case .digitalocean:
      try moveAtDigitalOcean(api(token: "DO_AUTH_TOKEN", url: "DO_API_URL", "https://api.digitalocean.com"))
    case .cloudflare:
      try setAtCloudflare(
        api(token: "CF_DNS_API_TOKEN", url: "CLOUDFLARE_BASE_URL", "https://api.cloudflare.com/client/v4"))
    case .rfc2136: try sendDynamicUpdate()
    case nil:
      let facts = [
        "NOMAD_FLOATING_IP": record.address, "NOMAD_HOLDER": record.holderName,
        "NOMAD_RECORDS": settings.records.joined(separator: " "),
      ]
      try start([settings.hook] + record.healthy, credentials.merging(facts) { $1 })
    }
  }

  /// The addresses by the type of their records. A type that no healthy host has is left out, so its records stay.
  var recordSets: [(type: String, addresses: [String])] {
    [("A", record.healthy.filter { !$0.contains(":") }), ("AAAA", record.healthy.filter { $0.contains(":") })]
      .filter { !$0.addresses.isEmpty }
  }

  /// A value that can stand in a header or in a line of a script.
  private func credential(_ name: String, or usual: String? = nil) throws -> String {
    guard let value = credentials[name] ?? usual, !value.isEmpty else {
      throw ClientError(text: "the variable failover lacks \(name)")
    }
    guard value.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
      throw ClientError(text: "\(name) has a space or another character that does not belong there")
    }
    return value
  }

  private func api(token: String, url: String, _ usual: String) throws -> ProviderAPI {
    try ProviderAPI(url: credential(url, or: usual), token: credential(token), call.transport)
  }

  /// Each update replaces a name's records in one transaction, so the name never has none.
  private func sendDynamicUpdate() throws {
    let server = try Address(credential("RFC2136_NAMESERVER"))
    let hasPort = server.authority.hasSuffix(":\(server.port)")
    let algorithm = try credential("RFC2136_TSIG_ALGORITHM", or: "hmac-sha256")
    var lines = [
      "server \(server.host) \(hasPort ? server.port : 53)",
      try
        "key \(algorithm.prefix { $0 != "." }):\(credential("RFC2136_TSIG_KEY")) \(credential("RFC2136_TSIG_SECRET"))",
    ]
    for name in settings.records {
      for (type, addresses) in recordSets {
        lines.append("update delete \(name). \(type)")
        lines += addresses.map { "update add \(name). \(Self.timeToLive) \(type) \($0)" }
      }
      lines.append("send")
    }
    try writeFile(directory + "/update", Array((lines.joined(separator: "\n") + "\n").utf8))
    try start(["nsupdate", "-v", "-t", "10", directory + "/update"], [:])
  }
}
