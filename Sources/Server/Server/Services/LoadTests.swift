import State
import Workload

/// The runs of `nomad-bench` in a region. Their simulated hosts and jobs stay out of the status and the timeline.
///
/// A run is known by its namespace, which only a management token can create, so nobody else can hide a record here.
struct LoadTests {
  private static let marker: String = "nomad-bench"

  private let names: Set<String>

  init(in state: StateStore) {
    names = Set(state.namespaces.lazy.filter { $0.meta?[Self.marker] == $0.name }.map(\.name))
  }

  func owns(_ job: JobKey) -> Bool { !names.isEmpty && names.contains(job.namespace) }

  func owns(_ node: Node) -> Bool { !names.isEmpty && node.nodeClass == Self.marker && names.contains(node.datacenter) }
}
