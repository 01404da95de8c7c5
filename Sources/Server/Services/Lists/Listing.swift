import Base
import State
import Wire
import Workload

/// How a list of one kind of record is filtered, ordered and cut into pages.
struct Listing<Record>: Sendable {
  /// Unique, and ordered like the list, so that a page can start where a record has since been deleted.
  let token: @Sendable (Record) -> String
  let fields: [String: ListFilter<Record>.Field]

  func filter(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> [Record] {
    if options.filter.isEmpty { return records }
    let filter = try ListFilter(options.filter, fields: fields)
    return records.filter(filter.matches)
  }

  /// `next` is empty on the last page.
  func page(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> (records: [Record], next: String) {
    func precedes(_ a: String, _ b: String) -> Bool { options.reverse ? a > b : a < b }
    let kept = try filter(records, options)
    let tokens = kept.map(token)
    var order = kept.indices.filter { options.nextToken.isEmpty || !precedes(tokens[$0], options.nextToken) }
    order.sort { precedes(tokens[$0], tokens[$1]) }
    let count = options.perPage > 0 ? Int(options.perPage) : order.count
    return (order.prefix(count).map { kept[$0] }, count < order.count ? tokens[order[count]] : "")
  }
}

/// The token of a list that is ordered by age.
private func ageToken<Record>(_ index: UInt64, _ id: RecordID<Record>) -> String {
  let digits = String(index)
  return String(repeating: "0", count: 20 - digits.count) + "\(digits).\(id)"
}

extension QueryOptions {
  func refuseFilter() throws(RequestError) {
    guard filter.isEmpty else { throw .invalid("nomadd does not support filters on this endpoint") }
  }
}

extension Listing<NamedRecord> {
  static let named = Listing(token: { $0.key }, fields: ["Name": .text { $0.key }])
}

extension Listing<ScopedRecord> {
  static let variables = Listing(
    token: { "\($0.key.namespace).\($0.key.name)" },
    fields: ["Namespace": .text { $0.key.namespace }, "Path": .text { $0.key.name }])
}

extension Listing<ServiceRegistration> {
  static let services = Listing(
    token: { "\($0.key.namespace).\($0.key.name)" },
    fields: [
      "ID": .text { $0.key.name }, "Namespace": .text { $0.key.namespace }, "ServiceName": .text { $0.service.name },
      "JobID": .text { $0.jobID }, "NodeID": .text { $0.nodeID }, "Datacenter": .text { $0.datacenter },
      "Address": .text { $0.address }, "Tags": .texts { $0.tags },
    ])
}

extension Listing<Job> {
  static let jobs = Listing(
    token: { "\($0.key.namespace).\($0.key.id)" },
    fields: [
      "ID": .text { $0.key.id }, "Namespace": .text { $0.key.namespace }, "Name": .text { $0.name },
      "ParentID": .text { $0.parentID }, "Type": .text { $0.type.rawValue }, "Status": .text { $0.status },
      "NodePool": .text { $0.nodePool }, "Datacenters": .texts { $0.datacenters },
      "Periodic": .block { $0.isPeriodic }, "ParameterizedJob": .block { $0.isParameterized },
    ])
}

extension Listing<Allocation> {
  static let allocations = Listing(
    token: { ageToken($0.createIndex, $0.id) },
    fields: [
      "Namespace": .text { $0.jobKey.namespace }, "JobID": .text { $0.jobKey.id }, "Name": .text { $0.name },
      "TaskGroup": .text { $0.groupName }, "NodeID": .text { $0.nodeID?.description ?? "" },
      "NodeName": .text { $0.nodeName }, "ClientStatus": .text { $0.clientStatus.rawValue },
      "DesiredStatus": .text { $0.desiredStatus.rawValue },
    ])
}

extension Listing<Evaluation> {
  static let evaluations = Listing(
    token: { ageToken($0.createIndex, $0.id) },
    fields: [
      "Namespace": .text { $0.jobKey.namespace }, "JobID": .text { $0.jobKey.id },
      "NodeID": .text { $0.nodeID?.description ?? "" }, "Status": .text { $0.status.rawValue },
    ])
}

extension Listing<Deployment> {
  static let deployments = Listing(
    token: { ageToken($0.createIndex, $0.id) },
    fields: [
      "Namespace": .text { $0.jobKey.namespace }, "JobID": .text { $0.jobKey.id },
      "Status": .text { $0.status.rawValue },
    ])
}
