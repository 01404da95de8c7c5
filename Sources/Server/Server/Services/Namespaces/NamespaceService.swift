import ACL
import Base
import Crypto
import State
import Wire
import Workload

/// Namespaces. Write methods validate a request and return its log message.
struct NamespaceService {
  let query: StateQuery

  /// Nomad does not paginate this list, so callers never request a second page.
  func list() throws -> FieldMap {
    let all = query.state.namespaces.filter {
      $0.key.hasPrefix(query.options.prefix) && query.caller.rights.allowsSeeing(namespace: $0.key)
    }
    return FieldMap("Namespaces", maps: try Listing.named.filter(all, query.options).map(\.fields))
  }

  static func namespace(_ query: StateQuery) throws -> Reading {
    let record = query.state.namespace(try query.fields.text("Name"))?.fields
    return try query.reading(record, in: .namespaces) { FieldMap("Namespace", map: record) }
  }

  static func upsert(_ query: StateQuery) throws -> Writing {
    let names = try query.fields.maps("Namespaces").map { try $0.text("Name") }
    return Writing(type: .namespaceUpsert, changes: names.map { .namespace($0) }, message: Self(query: query).update)
  }

  static func delete(_ query: StateQuery) throws -> Writing {
    let names = try query.fields.texts("Namespaces")
    return Writing(
      type: .namespaceDelete, needs: names.flatMap { [.namespace($0), .namespaceUse($0)] },
      changes: names.map { .namespace($0) }, message: Self(query: query).deletion)
  }

  private func update() throws -> FieldMap {
    let posted = try query.fields.maps("Namespaces")
    if posted.isEmpty { throw RequestError.refused("must specify at least one namespace") }
    return FieldMap("Namespaces", maps: try posted.map(checked))
  }

  private func checked(_ posted: FieldMap) throws -> FieldMap {
    let name = try posted.text("Name")
    var reasons: [String] = []
    if !name.isName(allowing: "-") {
      reasons.append("invalid name \(name.quoted). Must match regex ^[a-zA-Z0-9-]{1,128}$")
    }
    if try posted.text("Description").utf8.count > 256 { reasons.append("description longer than 256") }
    guard reasons.isEmpty else {
      throw RequestError.refused("Invalid namespace \(name.quoted): \(RequestError.list(reasons))")
    }
    let quota = try posted.text("Quota")
    guard quota.isEmpty else {
      throw RequestError.refused("namespace \(name.quoted) using non-existent quota \(quota.quoted)")
    }
    var posted = posted
    if posted.has("Capabilities") { posted.set("Capabilities", map: try NamespaceCapabilities(of: posted).fields) }
    return try FieldMap(describing: posted, noun: "namespace", alsoKnown: "Quota", "Capabilities")
  }

  private func deletion() throws -> FieldMap {
    try query.require([.allocations, .variables, .other])
    let names = try query.fields.texts("Namespaces")
    if names.isEmpty { throw RequestError.refused("must specify at least one namespace to delete") }
    for name in Set(names).sorted() {
      if name == "default" { throw RequestError.refused("can not delete default namespace") }
      guard query.state.hasNamespace(name) else { throw RequestError.refused("namespace not found") }
      let reasons = contents(of: name).map {
        "namespace \(name.quoted) has \($0) in regions: [\(query.options.region)]"
      }
      guard reasons.isEmpty else { throw RequestError.refused(RequestError.list(reasons)) }
    }
    var message = FieldMap()
    message.set("Namespaces", texts: Set(names).sorted())
    return message
  }

  private func contents(of name: String) -> [String] {
    var (hasJobs, hasAllocations) = (false, false)
    query.state.forEachJob { if $0.key.namespace == name, $0.status != JobStatus.dead.rawValue { hasJobs = true } }
    query.state.forEachAllocation {
      if $0.jobKey.namespace == name, !$0.clientStatus.hasEnded { hasAllocations = true }
    }
    var contents: [String] = []
    if hasJobs { contents.append("non-terminal jobs") }
    if hasAllocations { contents.append("non-terminal allocations") }
    if query.state.variables.contains(where: { $0.key.namespace == name }) {
      contents.append("variables associated with it")
    }
    return contents
  }
}

extension FieldMap {
  /// The fields that namespaces and node pools share. Any other setting is refused: it would be a restriction that
  /// nothing enforces.
  init(describing posted: FieldMap, noun: String, alsoKnown: String...) throws {
    let known = ["Name", "Description", "Meta", "Hash", "CreateIndex", "ModifyIndex"] + alsoKnown
    if let other = posted.names.first(where: { posted.has($0) && !known.contains($0) }) {
      throw RequestError.unsupported("\(other.quoted) in a \(noun)")
    }
    self.init(texts: ["Name": try posted.text("Name"), "Description": try posted.text("Description")])
    set("Meta", map: posted.has("Meta") ? FieldMap(texts: try posted.textMap("Meta")) : nil)
    for name in alsoKnown { adopt(name, from: posted) }
    try RequestError.checkSize(encoded.count, of: "the \(noun)", limit: 256 << 10)
    // Nomad compares hashes to see what it must replicate to other regions.
    guard let hash = SHA256.digest(encoded) else { throw RequestError.refused("SHA-256 is not available") }
    set("Hash", bytes: hash)
  }
}
