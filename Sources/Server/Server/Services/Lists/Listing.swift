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
  /// The index of the token, for tables that may be huge. Their records must come in the order of their IDs, and are
  /// then sorted without making a token for each.
  var age: (@Sendable (Record) -> UInt64)?

  func filter(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> [Record] {
    var (filter, kept) = (try makeFilter(options), [Record]())
    for record in records where try passes(record, &filter) { kept.append(record) }
    return kept
  }

  /// `next` is empty on the last page.
  func page(_ records: [Record], _ options: QueryOptions) throws(RequestError) -> (records: [Record], next: String) {
    let page = try page(of: Array(records.indices), { records[$0] }, options)
    return (page.positions.map { records[$0] }, page.next)
  }

  /// The same for the records at these positions of a table. The filter sees only as many as fill the page.
  private func page(
    of positions: [Int], _ record: (Int) -> Record, _ options: QueryOptions
  ) throws(RequestError) -> (positions: [Int], next: String) {
    var filter = try makeFilter(options)
    var order = sorted(positions, record)
    if options.reverse { order.reverse() }
    var (start, end) = (0, order.count)
    if let some = order.first, !options.nextToken.isEmpty {
      let first = PageToken(options.nextToken, hasIndex: token(record(some)).index != nil)
      while start < end {
        let middle = (start + end) / 2
        let found = token(record(order[middle]))
        if options.reverse ? found > first : found < first { start = middle + 1 } else { end = middle }
      }
    }
    let count = options.perPage == 0 ? order.count : max(0, Int(options.perPage))
    var page: [Int] = []
    for position in order[start...] {
      guard try passes(record(position), &filter) else { continue }
      guard page.count < count else { return (page, token(record(position)).text) }
      page.append(position)
    }
    return (page, "")
  }

  private func sorted(_ positions: [Int], _ record: (Int) -> Record) -> [Int] {
    guard let age else { return positions.map { (token(record($0)), $0) }.sorted { $0.0 < $1.0 }.map(\.1) }
    var keys = positions.map { (age: age(record($0)), position: $0) }
    keys.sort { $0.age != $1.age ? $0.age < $1.age : $0.position < $1.position }
    return keys.map(\.position)
  }

  private func makeFilter(_ options: QueryOptions) throws(RequestError) -> ListFilter? {
    if options.filter.isEmpty { return nil }
    do throws(FilterError) { return ListFilter(try FilterParser.parse(options.filter), shape: shape) } catch {
      throw .invalid("failed to create result paginator: failed to read filter expression: \(error)")
    }
  }

  private func passes(_ record: @autoclosure () -> Record, _ filter: inout ListFilter?) throws(RequestError) -> Bool {
    guard let expression = filter?.expression else { return true }
    do { return try filter?.matches { pack(record(), expression, &$0) } ?? true } catch {
      throw .invalid("failed to read result page: \(error)")
    }
  }

  /// A reply with the wanted page in the field `name`, for a list that is never long.
  func reply<Item: WireValue>(
    _ name: StaticString, pageOf records: [Record], _ options: QueryOptions, _ item: (Record) -> Item
  ) throws(RequestError) -> EncodedFields {
    let page = try page(records, options)
    var reply = EncodedFields(name, each: page.records, item)
    reply.append("NextToken", page.next, .sparse)
    return reply
  }
}

extension Listing where Record: Sendable {
  /// The wanted page of the records at these positions of a table. It holds no record, only their order.
  func rows<Item: WireValue & SendableMetatype>(
    _ name: StaticString, at positions: [Int], of record: @escaping @Sendable (Int) -> Record, _ options: QueryOptions,
    _ item: @escaping @Sendable (Record) -> Item
  ) throws(RequestError) -> Rows {
    let (page, next) = try page(of: positions, record, options)
    return Rows(name: name, count: page.count, next: next) { item(record(page[$0])).pack(into: &$1) }
  }

  /// The wanted page of these records.
  func rows<Item: WireValue & SendableMetatype>(
    _ name: StaticString, pageOf records: [Record], _ options: QueryOptions,
    _ item: @escaping @Sendable (Record) -> Item
  ) throws(RequestError) -> Rows {
    try rows(name, at: Array(records.indices), of: { records[$0] }, options, item)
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
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") }, shape: Allocation.shape,
    pack: { ($1.reads("Job") ? $0 : $0.withoutJob).withoutIdentities.pack(into: &$2) }, age: { $0.createIndex })
}

extension Listing<Evaluation> {
  static let evaluations = Listing(
    token: { PageToken(index: $0.createIndex, name: "\($0.id)") }, shape: Evaluation.shape,
    pack: { $0.pack(into: &$2) }, age: { $0.createIndex })
}

extension Listing<Deployment> {
  static let deployments = Listing { PageToken(index: $0.createIndex, name: "\($0.id)") }
}
