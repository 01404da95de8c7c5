import ACLRecords
import Base
import Wire
import Workload

/// One line of `/v1/event/stream`.
public enum EventLine {
  /// Converts one line of events from MessagePack.
  public static func json(of line: [UInt8]) throws(WireError) -> [UInt8] {
    var converter = ReplyConverter(pretty: false, reserving: line.count * 2)
    try converter.convert(line.bytes, at: 0, as: shape)
    return converter.finish()
  }

  private static let shape = Shape.record(["Events": .list(.record(["Payload": payload]))])
  private static let payload = Shape.record([
    "Allocation": Shapes.embeddedAllocation, "Job": Job.shape, "Deployment": Shapes.deployment,
    "Evaluation": Shapes.evaluation, "Node": Shapes.node,
    "NodePool": Shapes.nodePool, "ACLToken": ACLToken.shape, "ACLPolicy": ACLPolicy.shape, "ACLRole": ACLRole.shape,
    "AuthMethod": AuthMethod.shape, "ACLBindingRule": BindingRule.shape,
  ])
}
