import Base
import JSON
import Templates
import Workload

/// A secret that a task's templates read from Vault. Its lease is renewed, and it is replaced before it expires.
struct VaultSecret: Hashable, Sendable {
  let query: TemplateQuery
  /// Vault's latest answer. It is kept while Vault fails.
  private(set) var value: JSONValue?
  private(set) var lease: VaultLease?
  private(set) var schedule: VaultSchedule
  /// The number of consecutive requests that Vault has rejected.
  private(set) var refusals = 0
  /// The value was read with an earlier token, and Vault has not responded since.
  private(set) var isOutdated = false
  /// The mount path of the KV v2 engine that holds the secret; empty for other engines; nil until known.
  private var mount: String?

  init(_ query: TemplateQuery, _ settings: VaultSettings) {
    self.query = query
    schedule = VaultSchedule(settings)
    if query.kind == .vaultCertificate { mount = "" }
  }

  private var path: String { String(query.name.prefix { $0 != "?" }) }
  private var leaseID: String { value?["lease_id"]?.string ?? "" }
  /// Set if the secret is a token.
  private var token: String? { value?["auth"]?.clientToken }
  /// Whether the secret is revoked together with the token that requested it.
  private var isLeased: Bool { !leaseID.isEmpty || token != nil }

  /// When the value stops working; nil if it is only read again in case it has changed.
  var endsAt: WallTime? {
    let data = value?["data"]
    let expires = isLeased || value?["lease_duration"]?.integer ?? 0 > 0 || data?["expiration"]?.integer != nil
    guard expires || statedLifetime != nil || data?["last_vault_rotation"]?.string != nil else { return nil }
    return lease?.endsAt ?? WallTime(unixNanoseconds: 0)
  }

  /// The lifetime of an AppRole secret ID or an identity token. Vault states it in the data, and grants no lease.
  private var statedLifetime: Interval? {
    guard let data = value?["data"] else { return nil }
    var ttl: Int64?
    if data["secret_id"]?.string != nil { ttl = data["secret_id_ttl"]?.integer }
    if data["token"]?.string != nil, data["client_id"]?.string != nil { ttl = data["ttl"]?.integer }
    guard let seconds = ttl, seconds > 0 else { return nil }
    return Interval.seconds(min(seconds, 1 << 30))
  }

  /// Restores the secret after an agent restart. It is read again only if that has no side effect in Vault.
  mutating func restore(_ value: JSONValue, _ lease: VaultLease, at now: Moment) {
    self.value = value
    self.lease = lease
    if isLeased || query.isWrite { schedule.scheduleRenewal(lease, at: now) }
    if schedule.renews { schedule.dueAt = .start }
  }

  /// Reads the secret again because the task has a new token. A certificate without a lease stays valid, so it is kept.
  mutating func handleNewToken(at now: Instant) {
    guard value == nil || isLeased || !query.isWrite else { return }
    isOutdated = value != nil
    if isLeased { lease = nil }
    schedule.replace(at: now)
  }

  mutating func nextCall(token own: String, at now: Instant, using random: inout RandomSource) -> VaultCall {
    schedule.send(request(own), at: now, using: &random)
  }

  private func request(_ own: String) -> VaultCall {
    if schedule.renews, var body = lease?.increment {
      if let token { return VaultCall("auth/token/renew-self", token: token, body: .object(body)) }
      body["lease_id"] = .string(leaseID)
      return VaultCall("sys/leases/renew", token: own, body: .object(body))
    }
    guard let mount else { return VaultCall("sys/internal/ui/mounts/" + path.percentEncoded(isPath: true), token: own) }
    var parts = path.pathParts
    // For a write, `query.choice` holds the JSON body.
    var body = query.isWrite ? try? JSONValue(parsing: Array(query.choice.utf8)) : .none
    if !mount.isEmpty {
      // KV v2 needs a segment such as `data` after the mount path, which templates may leave out.
      let depth = min(mount.pathParts.count, parts.count)
      let apiSegments = query.kind == .vaultList ? ["metadata"] : ["data", "metadata", "subkeys"]
      // The last segment of a secret's path is its name, even if that is `data`.
      let segments = parts.dropFirst(depth).dropLast(query.kind == .vaultList ? 0 : 1)
      if !apiSegments.contains(segments.first ?? "") { parts.insert(apiSegments[0], at: depth) }
      if parts[depth] == "data" { body = body.map { ["data": $0] } }
    }
    var options = query.name.drop { $0 != "?" }.dropFirst().split(separator: "&").map {
      $0.split(separator: "=", maxSplits: 1).map { String($0).percentEncoded() }.joined(separator: "=")
    }
    if query.kind == .vaultList { options.append("list=true") }
    let target = parts.joined(separator: "/").percentEncoded(isPath: true)
    return VaultCall(target + (options.isEmpty ? "" : "?" + options.joined(separator: "&")), token: own, body: body)
  }

  /// Handles Vault's response. Returns an error message if it differs from the last one.
  mutating func handle(_ reply: VaultReply, at now: Moment, using random: inout RandomSource) -> String? {
    let start = schedule.finish(at: now)
    if schedule.renews, reply.isSuccess || reply.isRefusal {
      let grant = token == nil ? reply.body : reply.body["auth"] ?? .null
      if reply.isSuccess { lease?.renew(grant, from: start) }
      // A refused renewal means that the lease has ended. The exception is a 403 for a secret other than a token, which
      // only means that the task's policy forbids renewals.
      if reply.isRefusal { lease?.isRenewable = false }
      if reply.isRefusal, reply.status != 403 || token != nil { lease?.endsAt = start }
      schedule.scheduleRenewal(lease, at: now)
    } else if !schedule.renews, mount == nil, reply.isSuccess || reply.isRefusal {
      let engine = reply.body["data"]
      mount = engine?["options"]?["version"]?.string == "2" ? engine?["path"]?.string ?? "" : ""
      schedule.dueAt = now.instant
    } else if reply.isSuccess || (query.kind == .vaultList && reply.status == 404) {
      storeResponse(reply.body.object ?? JSONObject(), from: start, using: &random)
      schedule.scheduleRenewal(lease, at: now)
    } else {
      return fail(reply, at: now, using: &random)
    }
    return nil
  }

  private mutating func fail(_ reply: VaultReply, at now: Moment, using random: inout RandomSource) -> String? {
    isOutdated = false
    if reply.isRefusal {
      refusals += 1
      // The engine may be mounted later, or the policy changed.
      if query.kind != .vaultCertificate { mount = nil }
    }
    let reply = reply.status == 404 ? VaultReply(failure: "no secret exists at \(path)") : reply
    return schedule.retry(after: reply, lease, at: now, using: &random) ? reply.problem : nil
  }

  private mutating func storeResponse(_ answer: JSONObject, from start: WallTime, using random: inout RandomSource) {
    // Ignore `request_id`, or every read would look like a change.
    var unchanged = answer
    unchanged["request_id"] = value?["request_id"]
    if value != .object(unchanged) { value = .object(answer) }
    refusals = 0
    isOutdated = false
    let data = answer["data"] ?? .null
    // A secret that never expires is read again after four to five minutes: this term less the lease's `margin`.
    var term = random.interval(.minutes(6), .minutes(7))
    if let end = data["expiration"]?.integer, data["certificate"]?.string != nil {
      let left = Interval.seconds(end) - .nanoseconds(start.unixNanoseconds)
      if left > .zero { term = left }
    } else if let statedLifetime {
      term = statedLifetime
    } else if let ttl = data["ttl"]?.integer, data["last_vault_rotation"]?.string != nil {
      // A static role's password changes only at its next rotation. So a lease is made up whose renewal is due one
      // second after that rotation.
      let wait = Interval.seconds(max(0, min(ttl, 1 << 30)) + 1)
      lease = VaultLease(term: .seconds(3), endsAt: start + wait + .seconds(1))
      return
    }
    let grant = token == nil ? .object(answer) : answer["auth"] ?? .null
    lease = VaultLease(grant, from: start) ?? VaultLease(term: term, endsAt: start + term)
    if !isLeased { lease?.isRenewable = false }
  }
}
