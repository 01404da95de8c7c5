import CSI
import Workload

/// A call to a CSI plugin for the I/O layer to make. Report the result to `ClientMachine.handleCSI`.
public struct CSIDirective: Hashable, Sendable {
  /// The raw values are the specification's services and methods.
  public enum Action: String, CaseIterable, Sendable {
    /// Asks whether the plugin is ready and, unless `instance` is healthy already, what it can do.
    case probe = "Identity/Probe"
    case create = "Controller/CreateVolume"
    case validate = "Controller/ValidateVolumeCapabilities"
    case attach = "Controller/ControllerPublishVolume"
    case stage = "Node/NodeStageVolume"
    case publish = "Node/NodePublishVolume"
    case unpublish = "Node/NodeUnpublishVolume"
    case unstage = "Node/NodeUnstageVolume"
    case detach = "Controller/ControllerUnpublishVolume"
    case delete = "Controller/DeleteVolume"
  }

  public internal(set) var number = 0
  public let action: Action
  public let task: TaskID
  public let paths: CSIPaths
  /// What is known about the plugin. It has `controller` and `host` for the services that the task is to provide.
  public let instance: CSIInstance
  public var order = CSIOrder()
  /// Relative to the directory of mounts. `stagingPath` is empty for a plugin that does not stage.
  public var stagingPath = "", targetPath = ""
  /// Whether the plugin's error is ignored if nothing is mounted. Some cannot undo a step that never succeeded.
  public var isLenient = false
}

/// How a `CSIDirective` has ended.
public indirect enum CSIOutcome: Sendable {
  case done(CSIOrder)
  /// The plugin is ready.
  case probed(CSIInstance)
  case failure(String)
}

/// The directories that a plugin's task shares with its host.
public struct CSIPaths: Hashable, Sendable {
  /// The directory of `csi.sock` on the host, and as the task sees it.
  public let socket: String, socketInTask: String
  /// The directory of mounts on the host, and as the task sees it.
  public let mounts: String, mountsInTask: String
  /// False for a controller.
  public let mountsVolumes: Bool

  /// Nil unless the task is a plugin.
  init?(_ task: JobTask, of allocation: Allocation, on host: TaskHost) {
    guard let plugin = task.storagePlugin else { return nil }
    let isIsolated = DriverCapabilities(of: task.driver).fileSystem != .host
    let position = allocation.group?.tasks.count { $0.name < task.name } ?? 0
    socket = "\(host.csiDirectory)/plugins/\(allocation.id).\(position)"
    socketInTask = !isIsolated ? socket : plugin.socketDirectory.isEmpty ? "/csi" : plugin.socketDirectory
    mounts = host.mountsDirectory(ofPlugin: plugin.id)
    mountsInTask = !isIsolated ? mounts : plugin.mountsDirectory.isEmpty ? "/local/csi" : plugin.mountsDirectory
    mountsVolumes = plugin.type != "controller"
  }
}

extension TaskHost {
  func mountsDirectory(ofPlugin id: String) -> String { "\(csiDirectory)/node/\(id)" }

  /// Where the allocation has this CSI volume; nil until it is mounted.
  func path(ofVolume id: String, for allocation: AllocationID) -> String? {
    csiMounts.first { $0.allocation == allocation && $0.volume.name == id && $0.step == .mounted }
      .map { "\(mountsDirectory(ofPlugin: $0.pluginID))/\($0.targetPath)" }
  }
}

extension TaskPreparation {
  /// Gives a plugin its directories, and the devices that it will attach.
  func addPlugin(to specification: inout TaskSpecification) throws(TaskFailure) {
    guard let plugin = task.storagePlugin, let paths = CSIPaths(task, of: allocation, on: host) else { return }
    guard CSIVolume.isValid(id: plugin.id), ["node", "controller", "monolith"].contains(plugin.type) else {
      throw TaskFailure(
        .setup, "csi_plugin needs an id that could name a file, and the type node, controller or monolith")
    }
    guard driver.fileSystem != .chroot else {
      throw TaskFailure(.setup, "a CSI plugin cannot run under exec; use docker, podman or raw_exec")
    }
    specification.plugin = paths
    guard isIsolated else { return }
    var shared = [(paths.socket, paths.socketInTask, "rprivate")]
    if paths.mountsVolumes { shared += [(paths.mounts, paths.mountsInTask, "rshared"), ("/dev", "/dev", "rprivate")] }
    for (source, destination, propagation) in shared
    where !specification.mounts.contains(where: { $0.destination == destination }) {
      specification.mounts.append(
        TaskMount(source: source, destination: destination, isReadOnly: false, propagation: propagation))
    }
  }
}
