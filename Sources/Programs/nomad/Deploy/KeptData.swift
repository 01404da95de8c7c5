import Base
import Compose
import HTTP
import Workload

/// What the conversion of a Compose file has to know about data that the file does not show.
struct KeptData: Equatable {
  /// See `ComposeHost.keptFolders`.
  var folders: [String: [String]] = [:]
  /// See `ComposeHost.sourceStates`.
  var sourceStates: [String: ComposeHost.SourceState] = [:]

  init() {}

  /// `declared` gives the `VOLUME`s of a task's image; nil if they are not known. Unless the job `isChanged` anyway,
  /// each service keeps its order of release, so that a write alone does not make a new version.
  init(for job: JobView, _ running: RunningApplication, isChanged: Bool, declared: (TaskView) -> [String]?) {
    for group in job.taskGroups {
      let old: TaskGroupView? = running.current?.taskGroups.first { $0.name == group.name }
      let own: [String] = (old?.keptPaths ?? []).filter { !$0.isSent && !$0.isTree }.map(\.path)
      // The tree has nothing of what a replica has written to a folder of its own inside.
      let inSources: [String] = own.filter { path in group.trees.contains { path.hasPrefix($0.path + "/") } }
      let ofImage: [String] =
        (group.service.flatMap(declared) ?? own) + running.imageVolumes(of: group.name).map(\.path)
      let all: [String] = Set(ofImage + inSources).sorted()
      if !all.isEmpty { folders[group.name] = all }
      if let old { sourceStates[group.name] = Self.state(of: group, after: old, running, isChanged: isChanged) }
    }
  }

  private static func state(
    of group: TaskGroupView, after old: TaskGroupView, _ running: RunningApplication, isChanged: Bool
  ) -> ComposeHost.SourceState? {
    guard !group.trees.isEmpty else { return nil }
    let isRunning: Bool = running.instances.contains { $0.taskGroup == group.name && $0.isLiveAllocation }
    // The running container has written into itself, or into the files of its templates.
    let templates: [ComposeMount] = running.mounts.filter { $0.service == old.name && !$0.files.isEmpty }
    let isNew: Bool = group.trees.contains { tree in
      !old.keptPaths.contains { $0.path == tree.path && ($0.isTree || $0.isSent) }
        && (!group.mountedFiles.contains { $0.path == tree.path }
          || templates.contains { $0.target == tree.path && !$0.isReadOnly })
    }
    if isNew, isRunning { return .awaitsTakeover }
    let known: [TaskGroupView.Kept] = group.trees.filter { tree in old.keptPaths.contains { $0.path == tree.path } }
    let written = known.map { isChanged ? running.written.files(of: group.name, at: $0.path) : nil }
    let hasPaused: Bool = old.update.json.integer("Canary") == 0
    return written.contains { $0?.contains(where: \.isData) ?? hasPaused } ? .holdsData : nil
  }
}
