import Base
import Wire

extension APIEventStream {
  /// Events are streamed like file contents, with the same backpressure.
  public var transfer: APIFileStream {
    var keys = RPCBody()
    for (name, list) in Dictionary(grouping: topics, by: \.name).sorted(by: { $0.key < $1.key }) {
      keys.add(named: name) { $0.pack(list.map(\.key)) }
    }
    var body = RPCBody()
    body.add("Topics") { $0 += keys.bytes }
    body.add("Index") { $0.pack(signed: Int64(clamping: index)) }
    body.add("Namespace", namespace)
    body.add("Region", region)
    body.add("AuthToken", token)
    let rpc = APIRPC(method: RPCMethod.eventStream.name, body: body.bytes, region: region, allowStale: true)
    return APIFileStream(rpc: rpc, isPlain: false, hidesFailures: false)
  }

  /// Converts one line of events from MessagePack.
  public static func json(of line: [UInt8]) throws(WireError) -> [UInt8] {
    var converter = ReplyConverter(pretty: false, reserving: line.count * 2)
    try converter.convert(line.bytes, at: 0, as: shape)
    return converter.finish()
  }

  private static let shape = Shape.record(["Events": .list(.record(["Payload": payload]))])
  private static let payload = Shape.record([
    "Allocation": Shapes.embeddedAllocation, "Job": Shapes.embeddedJob, "Node": Shapes.node,
    "NodePool": Shapes.nodePool,
  ])
}
