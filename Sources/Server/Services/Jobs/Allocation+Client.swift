import Scheduler
import State
import Workload

extension Allocation {
  /// Appends the allocation as its client must see it.
  func pack(forClientIn state: StateStore, into out: inout [UInt8]) {
    guard let job, let group = job.specification.group(groupName), ConsulSubstitute.serves(group, of: job),
      let nodeID, let node = state.node(NodeID(nodeID)).flatMap({ NodeProfile($0) }),
      ConsulSubstitute.isNeeded(node.attributes)
    else { return pack(into: &out) }
    var bytes: [UInt8] = []
    pack(into: &bytes)
    // The client is the judge of a job that cannot be read.
    out += (try? ConsulSubstitute.rewriting(bytes)) ?? bytes
  }
}
