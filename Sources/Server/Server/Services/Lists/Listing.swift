import Base
import State
import Wire
import Workload

/// How a list of one kind of record is filtered, sorted and paginated.
struct Listing<Record>: Sendable {
  /// Unique, and ordered like the list, so that a page can start where a record has since been deleted.
  let token: @Sendable (Record) -> PageToken
  var omitted = OmittedFields()
  /// Appends the record as a filter sees it. Fields that the expression does not read may be omitted.
  let pack: @Sendable (Record, FilterExpression, inout [UInt8]) -> Void

  func filter(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> [Record] {
    if options.filter.isEmpty { return records }
    let expression: FilterExpression
    do throws(FilterError) { expression = try FilterParser.parse(options.filter) } catch {
      throw .invalid("failed to create result paginator: failed to read filter expression: \(error)")
    }
    var filter = ListFilter(expression, omitted: omitted)
    do {
      return try records.filter { record in try filter.matches { pack(record, expression, &$0) } }
    } catch {
      throw .invalid("failed to read result page: \(error)")
    }
  }

  /// `next` is empty on the last page.
  func page(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> (records: [Record], next: String) {
    func precedes(_ a: PageToken, _ b: PageToken) -> Bool { options.reverse ? a > b : a < b }
    let kept = try filter(records, options)
    let tokens = kept.map(token)
    let first = PageToken(options.nextToken, hasIndex: tokens.first?.index != nil)
    var order = kept.indices.filter { options.nextToken.isEmpty || !precedes(tokens[$0], first) }
    order.sort { precedes(tokens[$0], tokens[$1]) }
    let count = options.perPage == 0 ? order.count : max(0, Int(options.perPage))
    return (order.prefix(count).map { kept[$0] }, count < order.count ? tokens[order[count]].text : "")
  }

  /// A reply with the wanted page in the field `name`.
  func reply(
    _ name: String, pageOf records: [Record], _ options: QueryOptions, pack: (Record, inout [UInt8]) -> Void
  ) throws(RequestError) -> FieldMap {
    let page = try page(records, options)
    var reply = FieldMap(name, list: page.records, pack: pack)
    if !page.next.isEmpty { reply.set("NextToken", page.next) }
    return reply
  }
}

/// The position of a record in its list: `NAME`, or `INDEX.NAME` in a list that is ordered by age.
struct PageToken: Comparable {
  var index: UInt64?
  let name: String

  var text: String { index.map { "\($0).\(name)" } ?? name }

  static func < (a: PageToken, b: PageToken) -> Bool { (a.index ?? 0, a.name) < (b.index ?? 0, b.name) }
}

extension PageToken {
  fileprivate init(_ text: String, hasIndex: Bool) {
    let digits = text.prefix { $0 != "." }
    index = hasIndex ? UInt64(digits) ?? .max : nil
    name = hasIndex ? String(text.dropFirst(digits.count + 1)) : text
  }
}

extension QueryOptions {
  func refuseFilter() throws(RequestError) {
    guard filter.isEmpty else { throw .invalid("nomadd does not support filters on this endpoint") }
  }
}

extension Listing<NamedRecord> {
  static let named = Listing(
    token: { PageToken(name: $0.key) },
    omitted: OmittedFields(containers: "Capabilities Meta NodePoolConfiguration SchedulerConfiguration"),
    pack: { $2 += $0.fields.encoded })
}

extension Listing<ScopedRecord> {
  /// Nomad only knows `VariableMetadata.Path`; the plain `Path` is what people try first.
  static let variables = Listing(
    token: { PageToken(name: "\($0.key.namespace).\($0.key.name)") }, omitted: OmittedFields(containers: "Lock"),
    pack: { variable, _, out in
      var fields = variable.metadata
      fields.set("VariableMetadata", map: variable.metadata)
      out += fields.encoded
    })
}

extension Listing<ServiceRegistration> {
  static let services = Listing(
    token: { PageToken(name: "\($0.key.namespace).\($0.key.name)") },
    omitted: OmittedFields(containers: "Tags", numbers: "Port", texts: "Address Datacenter"),
    pack: { $2 += $0.fields.encoded })
}

extension Listing<FieldMap> {
  /// For unpaginated lists.
  static let entries = Listing(token: { _ in PageToken(name: "") }, pack: { $2 += $0.encoded })
}

extension Listing<Node> {
  static let nodes = Listing(
    token: { PageToken(name: "\($0.id)") },
    omitted: OmittedFields(containers: "HostNetworks HostVolumes Links Meta", texts: "NodeClass NodePool"),
    pack: { node, _, out in node.withoutSecret.pack(into: &out) })
}

extension Listing<Job> {
  static let jobs = Listing(
    token: { PageToken(name: "\($0.key.namespace).\($0.key.id)") }, pack: { $0.pack(into: &$2) })
  static let jobsByChange = Listing(
    token: { PageToken(index: $0.modifyIndex, name: "\($0.key.namespace).\($0.key.id)") }, pack: jobs.pack)
}

extension Listing<Allocation> {
  static let allocations = Listing(
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") },
    omitted: OmittedFields(
      containers: """
        AllocStates DeploymentStatus DesiredTransition Details Devices Events Healthy Job NetworkStatus Networks Ports
        PreemptedAllocations RescheduleTracker ReservedCores TaskStates
        """,
      numbers: "CpuShares DiskMB ExitCode MemoryMB MemoryMaxMB Restarts Signal To", flags: "Canary Failed FailsTask",
      texts: """
        ClientDescription DeploymentID DesiredDescription DisplayMessage EvalID FollowupEvalID Message NextAllocation
        NodeName PreemptedByAllocation PreviousAllocation
        """),
    pack: { ($1.reads("Job") ? $0 : $0.withoutJob).withoutIdentities.pack(into: &$2) })
}

extension Listing<Evaluation> {
  static let evaluations = Listing(
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") },
    omitted: OmittedFields(
      containers: "ClassEligibility FailedTGAllocs PlanAnnotations QueuedAllocations",
      numbers: "JobModifyIndex NodeModifyIndex Priority SnapshotIndex Wait", flags: "AnnotatePlan EscapedComputedClass",
      texts: "BlockedEval DeploymentID NextEval NodeID PreviousEval QuotaLimitReached StatusDescription"),
    pack: { $0.pack(into: &$2) })
}

extension Listing<Deployment> {
  static let deployments = Listing(
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") },
    omitted: OmittedFields(containers: "PlacedCanaries", flags: "IsMultiregion"), pack: { $0.pack(into: &$2) })
}
