import ACL
import Base
import State
import Wire
import Workload

/// Node pools. Write methods validate a request and return its log message.
struct NodePoolService {
  let query: StateQuery

  func list() throws -> FieldMap {
    let pools = query.state.nodePools.filter {
      $0.key.hasPrefix(query.options.prefix) && query.caller.rights.allows(.read, nodePool: $0.key)
    }
    let page = try Listing.named.page(pools, query.options)
    return FieldMap("NodePools", maps: page.records.map(\.fields), nextToken: page.next)
  }

  static func pool(_ query: StateQuery) throws -> Reading {
    let record = query.state.nodePool(try query.fields.text("Name"))?.fields
    return try query.reading(record, in: .nodePools) { FieldMap("NodePool", map: record) }
  }

  static func upsert(_ query: StateQuery) throws -> Writing {
    let names = try query.fields.maps("NodePools").map { try $0.text("Name") }
    for name in names { try query.caller.require(.nodePool(.write), on: .init(name: name)) }
    return Writing(type: .nodePoolUpsert, changes: names.map { .nodePool($0) }, message: Self(query: query).update)
  }

  static func delete(_ query: StateQuery) throws -> Writing {
    let names = try query.fields.texts("Names")
    for name in names { try query.caller.require(.nodePool(.delete), on: .init(name: name)) }
    return Writing(
      type: .nodePoolDelete, needs: names.flatMap { [.nodePool($0), .nodePoolUse($0)] },
      changes: names.map { .nodePool($0) }, message: Self(query: query).deletion)
  }

  private func update() throws -> FieldMap {
    let posted = try query.fields.maps("NodePools")
    if posted.isEmpty { throw RequestError.invalid("must specify at least one node pool") }
    return FieldMap("NodePools", maps: try posted.map(checked))
  }

  private func checked(_ posted: FieldMap) throws -> FieldMap {
    let name = try posted.text("Name")
    var reasons: [String] = []
    if !name.isName(allowing: "-_") {
      reasons.append("invalid name \(name.quoted), must match regex ^[a-zA-Z0-9-_]{1,128}$")
    }
    if try posted.text("Description").utf8.count > 256 { reasons.append("description longer than 256") }
    guard reasons.isEmpty else {
      throw RequestError.invalid("invalid node pool \(name.quoted): \(RequestError.list(reasons))")
    }
    if isBuiltIn(name) { throw RequestError.invalid("modifying node pool \(name.quoted) is not allowed") }
    var pool = posted
    if try pool.signed("NodeIdentityTTL") == 0 {
      pool.set("NodeIdentityTTL", signed: NamedRecord.defaultIdentityLifetime.nanoseconds)
    }
    return try FieldMap(describing: pool, noun: "node pool", alsoKnown: "NodeIdentityTTL")
  }

  private func deletion() throws -> FieldMap {
    let names = Set(try query.fields.texts("Names")).sorted()
    if names.isEmpty { throw RequestError.invalid("must specify at least one node pool to delete") }
    for name in names {
      guard query.state.nodePool(name) != nil else { throw RequestError.refused("node pool \(name) not found") }
      let reasons = contents(of: name).map {
        "node pool \(name.quoted) has \($0) in regions: [\(query.options.region)]"
      }
      guard reasons.isEmpty else { throw RequestError.refused(RequestError.list(reasons)) }
      if isBuiltIn(name) { throw RequestError.refused("deleting node pool \(name.quoted) is not allowed") }
    }
    var message = FieldMap()
    message.set("Names", texts: names)
    return message
  }

  private func isBuiltIn(_ name: String) -> Bool { NamedRecord.builtInPools.contains { $0.key == name } }

  private func contents(of name: String) -> [String] {
    var (hasJobs, hasNodes) = (false, false)
    query.state.forEachJob { if $0.nodePool == name, $0.status != JobStatus.dead.rawValue { hasJobs = true } }
    query.state.forEachNode { if $0.nodePool == name { hasNodes = true } }
    return (hasJobs ? ["non-terminal jobs"] : []) + (hasNodes ? ["nodes"] : [])
  }
}
