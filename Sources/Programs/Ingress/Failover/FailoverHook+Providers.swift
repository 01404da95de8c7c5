import APIClient
import Base
import HTTP

/// A provider's JSON API, which takes a bearer token.
struct ProviderAPI {
  private var client: APIClient
  private let prefix: String
  private let headers: [HTTPHeader]

  private static let pagesMax: Int = 100

  init(url: String, token: String, _ transport: @escaping Transport) throws {
    client = APIClient(address: try Address(url), transport: transport)
    client.timeouts = RequestTimeouts(connect: 5, read: 10)
    prefix = url.split(separator: "/").dropFirst(2).map { "/" + $0 }.joined()
    headers = [HTTPHeader("Authorization", "Bearer " + token), HTTPHeader("Content-Type", "application/json")]
  }

  @discardableResult
  func send(_ method: String, _ path: String, _ query: [Parameter] = [], body: JSONValue? = nil) throws -> JSONValue {
    let bytes = body.map { Array($0.text().utf8) }
    let response = try client.sendUnchecked(method, prefix + path, query, headers: headers, body: bytes)
    guard (200..<300).contains(response.status) else {
      let words = String(decoding: response.body.prefix(200), as: UTF8.self).split(whereSeparator: \.isWhitespace)
      let text = "\(method) \(path) has got the status \(response.status) (\(words.joined(separator: " ")))"
      throw ClientError(text: text, status: response.status)
    }
    return try client.json(response)
  }

  /// The rows under `key` on all pages. Each of the providers allows 50 on a page.
  func list(_ path: String, _ query: [Parameter] = [], key: String) throws -> [JSONValue] {
    var all: [JSONValue] = []
    for page in 1...Self.pagesMax {
      let rows = try send("GET", path, query + [("page", "\(page)"), ("per_page", "50")]).rows(key)
      all += rows
      if rows.count < 50 { break }
    }
    return all
  }
}

extension FailoverHook {
  func moveAtHetzner(_ api: ProviderAPI) throws {
    let servers = try api.list("/servers", key: "servers")
    let server = try machine(among: servers) { server in
      ["ipv4", "ipv6"].map { server["public_net"]?[$0]?.text("ip") ?? "" }
        + server.rows("private_net").map { $0.text("ip") }
    }
    guard
      let floating = try api.list("/floating_ips", key: "floating_ips").first(where: {
        Self.covers($0.text("ip"), record.address)
      })
    else { throw ClientError(text: "the project has no floating IP \(record.address)") }
    let path = "/floating_ips/\(floating.integer("id"))"
    guard floating["server"]?.integer != server else { return }
    do { try api.send("POST", path + "/actions/assign", body: ["server": .integer(server)]) } catch let error
      as ClientError where error.status == 422
    {
      // The API may refuse an address that is assigned. The next run finds it free.
      try api.send("POST", path + "/actions/unassign", body: [:])
      throw error
    }
    try confirm { try api.send("GET", path)["floating_ip"]?["server"]?.integer == server }
  }

  func moveAtDigitalOcean(_ api: ProviderAPI) throws {
    let droplet = try machine(among: api.list("/v2/droplets", key: "droplets")) { droplet in
      ["v4", "v6"].flatMap { droplet["networks"]?.rows($0) ?? [] }.map { $0.text("ip_address") }
    }
    let kind = record.address.contains(":") ? "reserved_ipv6" : "reserved_ip"
    let path = "/v2/\(record.address.contains(":") ? kind : kind + "s")/\(record.address)"
    func isThere() throws -> Bool { try api.send("GET", path)[kind]?["droplet"]?["id"]?.integer == droplet }
    guard try !isThere() else { return }
    try api.send("POST", path + "/actions", body: ["type": "assign", "droplet_id": .integer(droplet)])
    try confirm(isThere)
  }

  /// It adds before it deletes, so a name never has no record.
  func setAtCloudflare(_ api: ProviderAPI) throws {
    let zones = try api.list("/zones", key: "result")
    for name in settings.records {
      let own = zones.filter { ("." + name).hasSuffix("." + $0.text("name")) }
      guard let zone = own.max(by: { $0.text("name").count < $1.text("name").count }) else {
        throw ClientError(text: "the token reaches no zone with \(name)")
      }
      let path = "/zones/\(zone.text("id").percentEncoded())/dns_records"
      for (type, addresses) in recordSets {
        let present = try api.list(path, [("type", type), ("name", name)], key: "result")
        func address(of record: JSONValue) -> String { IPAddress(record.text("content"))?.description ?? "" }
        for new in addresses where !present.map(address).contains(new) {
          let body: JSONValue = [
            "type": .string(type), "name": .string(name), "content": .string(new), "ttl": .integer(Self.timeToLive),
            "proxied": .bool(present.contains { $0.flag("proxied") }),
          ]
          try api.send("POST", path, body: body)
        }
        for old in present where !addresses.contains(address(of: old)) {
          try api.send("DELETE", path + "/" + old.text("id").percentEncoded())
        }
      }
    }
  }

  /// The ID of the one machine that has an address of the holder. Its name may be another than the node's.
  private func machine(among all: [JSONValue], addresses: (JSONValue) -> [String]) throws -> Int64 {
    func matches(among own: [String]) -> [JSONValue] {
      all.filter { machine in addresses(machine).contains { listed in own.contains { Self.covers(listed, $0) } } }
    }
    // Two private networks may have the same addresses.
    let isPublic: (String) -> Bool = { IPAddress($0)?.isPrivate == false }
    let found =
      [record.holderAddresses.filter(isPublic), record.holderAddresses].map(matches).first { !$0.isEmpty } ?? []
    guard found.count == 1 else {
      let list = record.holderAddresses.joined(separator: " or ")
      throw ClientError(
        text: "\(found.count) machines of the account have \(list), the address of \(record.holderName)")
    }
    return found[0].integer("id")
  }

  /// Providers list an IPv6 network where they list a single IPv4 address.
  private static func covers(_ listed: String, _ text: String) -> Bool {
    guard let address = IPAddress(text) else { return false }
    return IPAddress(listed) == address || IPNetwork(listed)?.contains(address) == true
  }

  private func confirm(_ isThere: () throws -> Bool) throws {
    for _ in 0..<40 {
      if try isThere() { return }
      call.pause(milliseconds: 500)
    }
    throw ClientError(text: "the provider has accepted the order, but has not moved \(record.address)")
  }
}
