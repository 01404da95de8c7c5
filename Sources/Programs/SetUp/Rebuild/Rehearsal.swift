import APIClient
import Base
import HTTP

/// Keeps the jobs of a rehearsal from acting in the real cluster's name. It runs before there is a client, whose
/// `RehearsalFence` holds the others back.
struct Rehearsal {
  let cluster: RebuiltCluster

  /// Stops the jobs that the fence would not hold.
  func prepare() throws {
    for job in try cluster.liveJobs() {
      if let reason = Self.reasonToStop(job) { try cluster.stop(job, because: reason) }
    }
  }

  static func reasonToStop(_ job: JobView) -> String? {
    if job.namespace == "ingress" { return job.id == "certificates" ? "it would order certificates" : nil }
    let usesCSI = job.taskGroups.contains { group in
      group.tasks.contains { $0.json["CSIPluginConfig"]?.isNull == false }
        || (group.volumes.json.object?.members ?? []).contains { $0.value.text("Type") == "csi" }
    }
    if usesCSI { return "it would attach the real CSI volumes" }
    let isFenced: Bool = job.taskGroups.allSatisfy { group in
      let mode: String = group.networks.first?.json.text("Mode") ?? ""
      return group.tasks.allSatisfy { task in
        let own: String = task.config.text("network_mode")
        guard ["docker", "podman"].contains(task.driver) else { return mode == "bridge" && task.driver != "raw_exec" }
        return ["", "bridge", "none"].contains(own) && !mode.hasPrefix("cni/")
      }
    }
    return isFenced ? nil : "it would reach the outside through the host's network"
  }
}
