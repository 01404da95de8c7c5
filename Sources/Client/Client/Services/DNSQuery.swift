import Base
import Wire
import Workload

/// A DNS query, and its answer from the catalog.
///
///     [TAG.]SERVICE.service[.NAMESPACE].nomad    A, AAAA, SRV
///     _SERVICE._tcp.service[.NAMESPACE].nomad    the same
///     HEX.addr.nomad                             the targets of SRV records
public struct DNSQuery: Sendable {
  /// What a query's name refers to. `foreign` is a name outside the domain `nomad`.
  public enum Subject: Hashable, Sendable {
    case service(String, tag: String?, namespace: String)
    /// Another name in our domain.
    case local
    case foreign
  }

  /// The response codes in use (RCODE of RFC 1035, section 4.1.1).
  public enum Status: UInt8, Sendable {
    case success = 0
    case failure = 2
    case noSuchName = 3
    case refused = 5
  }

  private enum Kind: UInt16 {
    case a = 1
    case aaaa = 28
    case srv = 33
  }

  /// The header and the question, which the answer repeats.
  private let head: [UInt8]
  private let labels: [String]
  private let kind: Kind?

  /// The UDP size that every resolver accepts. If not all instances fit, each answer has a random subset.
  static let byteCountMax = 512
  private static let headerBytes = 12
  /// A pointer to the name in the question.
  private static let askedName: [UInt8] = [0xC0, 12]

  /// Nil unless the packet is a standard query with one question.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count > Self.headerBytes, bytes[2] & 0xF8 == 0, bytes[4] == 0, bytes[5] == 1 else { return nil }
    var labels: [String] = []
    var offset = Self.headerBytes
    while bytes[offset] != 0 {
      let end = offset + 1 + Int(bytes[offset])
      guard bytes[offset] < 64, end < min(bytes.count, Self.headerBytes + 255) else { return nil }
      labels.append(String(decoding: bytes[(offset + 1)..<end], as: UTF8.self).lowercased())
      offset = end
    }
    guard offset + 5 <= bytes.count else { return nil }
    self.labels = labels
    head = Array(bytes[..<(offset + 5)])
    kind = Kind(rawValue: UInt16(bytes[offset + 1]) << 8 | UInt16(bytes[offset + 2]))
  }

  /// Parsed from the name. A service without a namespace is in `default`.
  public var subject: Subject {
    guard labels.last == "nomad" else { return .foreign }
    guard let mark = labels.lastIndex(of: "service"), (1...2).contains(mark), labels.count - mark <= 3 else {
      return .local
    }
    let namespace = labels.count - mark == 3 ? labels[mark + 1] : "default"
    if mark == 2, ["_tcp", "_udp"].contains(labels[1]) {
      return .service(String(labels[0].trimmingPrefix("_")), tag: nil, namespace: namespace)
    }
    return .service(labels[mark - 1], tag: mark == 2 ? labels[0] : nil, namespace: namespace)
  }

  /// The body of `ServiceRegistration.GetService`, for the instances without a failing check. Any server may answer,
  /// so names resolve without a leader.
  public static func request(for service: String, namespace: String, region: String, token: String) -> [UInt8] {
    var options = QueryOptions(region: region, allowStale: true)
    options.namespace = namespace
    options.authToken = token
    var bytes: [UInt8] = []
    var query = ServiceQuery()
    query.name = service
    query.isPassingOnly = true
    query.pack(with: options, into: &bytes)
    return bytes
  }

  /// The answer for `.local`.
  public var localAnswer: [UInt8] {
    // Resolvers that query label by label give up at a name that does not exist.
    if labels.count <= 2 || labels.first == "service" { return answer(.success) }
    guard labels.count == 3, labels[1] == "addr", let number = UInt128(labels[0], radix: 16),
      [8, 32].contains(labels[0].count)
    else { return answer(.noSuchName) }
    let address = (0..<labels[0].count / 2).reversed().map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) }
    return answer(.success, Self.kind(of: address) == kind ? [Self.record(Self.askedName, address)] : [])
  }

  /// The response packet, from the encoded RPC `reply` that lists the service's instances. Those with the wanted tag
  /// come in random order, as many as fit. Without any the status is `noSuchName`, and for a reply that cannot be
  /// decoded it is `failure`.
  public func answer(from reply: [UInt8], using random: inout RandomSource) -> [UInt8] {
    guard case .service(_, let tag, _) = subject,
      let list = try? reply.bytes.field(.services, or: [ServiceRegistration]())
    else { return answer(.failure) }
    let instances = list.filter { tag == nil || $0.tags.contains { $0.lowercased() == tag } }
    guard !instances.isEmpty else { return answer(.noSuchName) }
    var records = [[UInt8]]()
    var extras = [[UInt8]]()
    var room = Self.byteCountMax - head.count
    func add(_ record: [UInt8], to list: inout [[UInt8]]) {
      guard record.count <= room, !list.contains(record) else { return }
      room -= record.count
      list.append(record)
    }
    var targets: [[UInt8]] = []
    for instance in instances.shuffled(using: &random) {
      let host = instance.address
      let address = IPAddress(host)?.networkBytes
      if kind == .srv, let target = Self.encode(address.map(Self.name) ?? host) {
        // The same priority and weight for all.
        var data: [UInt8] = [0, 1, 0, 1]
        data.append(bigEndian: UInt16(clamping: instance.port))
        add(Self.record(Self.askedName, data + target, kind: .srv), to: &records)
        if let address { targets.append(Self.record(target, address)) }
      } else if let address, Self.kind(of: address) == kind {
        add(Self.record(Self.askedName, address), to: &records)
      }
    }
    for target in targets { add(target, to: &extras) }
    return answer(.success, records, extras: extras)
  }

  /// An authoritative response packet with the question, encoded answer `records` and additional records.
  public func answer(_ status: Status, _ records: [[UInt8]] = [], extras: [[UInt8]] = []) -> [UInt8] {
    // An authoritative response, with recursion available.
    var bytes: [UInt8] = [head[0], head[1], 0x84 | head[2] & 1, 0x80 | status.rawValue]
    for count in [1, records.count, 0, extras.count] { bytes.append(bigEndian: UInt16(clamping: count)) }
    bytes += head[Self.headerBytes...]
    for record in records + extras { bytes += record }
    return bytes
  }

  private static func kind(of address: [UInt8]) -> Kind { address.count == 4 ? .a : .aaaa }

  private static func name(of address: [UInt8]) -> String {
    address.hexadecimal + ".addr.nomad"
  }

  private static func encode(_ name: String) -> [UInt8]? {
    let labels = name.split(separator: ".").map { Array($0.utf8) }
    guard !labels.isEmpty, name.utf8.count < 254, labels.allSatisfy({ $0.count < 64 }) else { return nil }
    return labels.flatMap { [UInt8($0.count)] + $0 } + [0]
  }

  /// The TTL is zero: a deregistered instance must get no more requests.
  private static func record(_ name: [UInt8], _ data: [UInt8], kind: Kind? = nil) -> [UInt8] {
    var bytes = name
    for word in [(kind ?? Self.kind(of: data)).rawValue, 1, 0, 0, UInt16(data.count)] { bytes.append(bigEndian: word) }
    return bytes + data
  }
}
