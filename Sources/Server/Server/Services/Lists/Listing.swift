import Base
import State
import Wire
import Workload

/// How a list of one kind of record is filtered, sorted and paginated.
struct Listing<Record>: Sendable {
  /// Unique, and ordered like the list, so that a page can start where a record has since been deleted.
  let token: @Sendable (Record) -> PageToken
  /// The type of what `pack` appends.
  let shape: Shape
  /// Appends the record as a filter sees it. Fields that the expression does not read may be omitted.
  let pack: @Sendable (Record, FilterExpression, inout [UInt8]) -> Void

  func filter(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> [Record] {
    if options.filter.isEmpty { return records }
    let expression: FilterExpression
    do throws(FilterError) { expression = try FilterParser.parse(options.filter) } catch {
      throw .invalid("failed to create result paginator: failed to read filter expression: \(error)")
    }
    var filter = ListFilter(expression, shape: shape)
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
  func reply<Item: WireValue>(
    _ name: StaticString, pageOf records: [Record], _ options: QueryOptions, _ item: (Record) -> Item
  ) throws(RequestError) -> EncodedFields {
    let page = try page(records, options)
    var reply = EncodedFields(name, each: page.records, item)
    reply.append("NextToken", page.next, .sparse)
    return reply
  }
}

extension Listing where Record: WireValue {
  /// Of records that filters see as they are.
  init(token: @escaping @Sendable (Record) -> PageToken) where Record: Sendable {
    self.init(token: token, shape: Record.shape) { $0.pack(into: &$2) }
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

extension PageToken {
  fileprivate init(_ key: ScopedName) { self.init(name: "\(key.namespace).\(key.name)") }
}

extension Listing<Namespace> { static let namespaces = Listing { PageToken(name: $0.name) } }
extension Listing<NodePool> { static let nodePools = Listing { PageToken(name: $0.name) } }
extension Listing<ServiceRegistration> { static let services = Listing { PageToken($0.key) } }
extension Listing<ScalingPolicyStub> { static let scalingPolicies = Listing { PageToken(name: $0.id) } }

extension Listing<VariableRecord> {
  /// Nomad only knows `VariableMetadata.Path`; the plain `Path` is what people try first.
  static let variables = Listing(
    token: { PageToken($0.key) }, shape: VariableRecord.shape.with("VariableMetadata", VariableRecord.shape)
  ) { $0.metadata.pack(with: EncodedFields("VariableMetadata", $0.metadata), into: &$2) }
}

extension Listing<Node> {
  static let nodes = Listing(token: { PageToken(name: "\($0.id)") }, shape: Node.shape) {
    $0.withoutSecret.pack(into: &$2)
  }
}

extension Listing<Job> {
  static let jobs = Listing { PageToken(name: "\($0.key.namespace).\($0.key.id)") }
  static let jobsByChange = Listing { PageToken(index: $0.modifyIndex, name: "\($0.key.namespace).\($0.key.id)") }
}

extension Listing<Allocation> {
  static let allocations = Listing(
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") }, shape: Allocation.shape
  ) {
    ($1.reads("Job") ? $0 : $0.withoutJob).withoutIdentities.pack(into: &$2)
  }
}

extension Listing<Evaluation> {
  static let evaluations = Listing { PageToken(index: $0.createIndex, name: "\($0.id)") }
}

extension Listing<Deployment> {
  static let deployments = Listing { PageToken(index: $0.createIndex, name: "\($0.id)") }
}
