import Base
import Compose
import HTTP
import Workload

/// Something that a deploy would take from the running application, and that therefore needs a yes.
struct DeployLoss: Equatable {
  /// The value of `-lose` that consents to it.
  let name: String
  /// A clause without a full stop.
  let text: String
  /// The volume of which it tells a part. Consent to all such parts is consent to the servers' loss of that name.
  var volume: String?

  /// What the servers say of a task whose allocations a change replaces.
  static let replacement = "forces create/destroy update"

  /// `homes` has the IDs of the nodes that get new volumes, by their names. `judged` has what the servers have found,
  /// and all else needs the checkout.
  static func all(
    of application: Application, _ running: RunningApplication, diff: DiffView, homes: [String: String],
    judged: [DeployLoss]
  ) -> [DeployLoss] {
    let comparison = Comparison(application, running)
    var losses = comparison.otherApplication
    let keptPaths = comparison.keptPaths
    losses += judged.filter { loss in !keptPaths.contains { $0.volume == loss.name } && !running.has(.overlooksName) }
    losses += comparison.volumes + comparison.hiddenFolders
    losses += comparison.files + keptPaths + comparison.editedFiles + comparison.unkept(diff, homes: homes)
    losses += comparison.hiddenSourceData + comparison.strandedSourceData(homes: homes)
    losses += application.blankedSecrets.map {
      .init(name: $0, text: "the secret \($0), which is empty here, would go")
    }
    losses += application.lostVariables.map {
      .init(name: $0, text: "\($0), which the last release had and this shell lacks, would get another value")
    }
    for group in comparison.oldGroups where application.inactiveServices.contains(group.name) {
      let text = "\(group.name) would be removed, because COMPOSE_PROFILES has none of its profiles"
      losses.append(.init(name: group.name, text: text))
    }
    losses += application.secrets.overruled.map {
      .init(name: $0, text: "the value of \($0) that was set in the cluster would give way to that of the files")
    }
    losses += application.lostEdits.map {
      .init(name: $0, text: "what 'nomad env' has made of \($0) would give way to this checkout's value")
    }
    losses += application.namesakes + application.mountLosses
    if let sharing: DeployLoss = application.sharing { losses.append(sharing) }
    for name in application.foreignSecrets where !running.has(.overlooksSecret) {
      losses.append(.init(name: name, text: "the secret \(name), which another checkout has set, would be replaced"))
    }
    if diff.type != "None", !running.has(.overlooksClaims) { losses += application.lostFiles }
    var seen: Set<String> = []
    return losses.filter { seen.insert($0.name).inserted }
  }
}

/// The running job beside the wanted one.
private struct Comparison {
  let application: Application
  let running: RunningApplication
  let oldGroups: [TaskGroupView]
  let newGroups: [TaskGroupView]
  let mounts: [ComposeMount]

  init(_ application: Application, _ running: RunningApplication) {
    (self.application, self.running) = (application, running)
    oldGroups = running.current?.taskGroups ?? []
    newGroups = application.job.taskGroups
    mounts = newGroups.flatMap { $0.mounts(ofJob: running.name, secrets: [:]) }
  }

  /// The groups that continue a running one: that of its name, or else the new ones that run the same program.
  func heirs(of name: String) -> [String] {
    if newGroups.contains(where: { $0.name == name }) { return [name] }
    guard let old = oldGroups.first(where: { $0.name == name }) else { return [] }
    let built = application.builds.map(\.image)
    return newGroups.filter { new in
      guard !oldGroups.contains(where: { $0.name == new.name }) else { return false }
      guard let (before, after) = old.tasks.first.flatMap({ task in new.tasks.first.map { (task, $0) } }) else {
        return false
      }
      // The name of a build follows that of its service.
      let areBuilt = !before.pushedBuild.isEmpty && built.contains(after.image ?? "")
      return before.driver == after.driver && (areBuilt || Self.repository(before) == Self.repository(after))
    }.map(\.name)
  }

  private static func repository(_ task: TaskView) -> Substring? {
    task.image?.prefix { $0 != "@" }.split(separator: "/").last?.prefix { $0 != ":" }
  }

  var otherApplication: [DeployLoss] {
    let (old, new) = (running.origin.identity, application.origin.identity)
    // Any two builds look like a renamed service, which is too little for a name that may come from another folder.
    let continued = oldGroups.map(\.name).count { name in
      application.hasGivenName ? heirs(of: name) == [name] : !heirs(of: name).isEmpty
    }
    let isAlike = !application.isCompose || oldGroups.isEmpty || continued * 2 > min(oldGroups.count, newGroups.count)
    guard !(application.hasSameRepository ?? isAlike) else { return [] }
    let isNamed = !old.repository.isEmpty && old.repository != new.repository
    let text = isNamed ? "is the application of the repository \(old.repository)" : "seems to be another application"
    return [.init(name: running.name, text: "the job \(running.name) \(text), and would be replaced")]
  }

  private func volume(of mount: ComposeMount, in groups: [TaskGroupView]) -> String? {
    guard let label = mount.label, let request = groups.first(where: { $0.name == mount.service })?.volumes[label]
    else {
      return nil
    }
    return request.source
  }

  /// A volume belongs to the services that write to it. Others may join them, and some of them may go.
  var volumes: [DeployLoss] {
    let before = Dictionary(grouping: running.mounts.filter { $0.label != nil }) { volume(of: $0, in: oldGroups) ?? "" }
    return before.sorted { $0.key < $1.key }.compactMap { name, users in
      let now = mounts.filter { volume(of: $0, in: newGroups) == name }
      if now.isEmpty {
        let text = "the data in \(name) would be left behind, because no service mounts it any more"
        return running.has(.overlooksLeftVolume) ? nil : DeployLoss(name: name, text: text)
      }
      let owners = users.allSatisfy(\.isReadOnly) ? users : users.filter { !$0.isReadOnly }
      let keepers = owners.filter { owner in
        let heirs = heirs(of: owner.service)
        return now.contains { $0.service == owner.service || (heirs.contains($0.service) && $0.target == owner.target) }
      }
      guard !running.has(.overlooksHandover) else { return nil }
      if keepers.isEmpty {
        return DeployLoss(
          name: name, text: "the volume \(name) would pass from \(owners[0].service) to \(now[0].service)")
      }
      // An owner would look for its data in vain, because that has moved, or something else is in its place.
      let displaced = owners.first { owner in
        let own = now.filter { $0.service == owner.service }.map(\.target)
        guard !own.contains(owner.target) else { return false }
        let isMoved = own.contains { target in !users.contains { $0.service == owner.service && $0.target == target } }
        let isTaken = mounts.contains { $0.service == owner.service && $0.target == owner.target }
        return isTaken || (isMoved && !owner.isReadOnly)
      }
      return displaced.map { .init(name: name, text: "\($0.service) would no longer have \(name) at \($0.target)") }
    }
  }

  /// A volume that is mounted inside another covers what a service has written there.
  var hiddenFolders: [DeployLoss] {
    running.mounts.filter { $0.label != nil && !$0.isReadOnly }.flatMap { outer in
      let heirs = heirs(of: outer.service)
      let known = running.mounts.filter { $0.service == outer.service }.map(\.target)
      return mounts.filter { inner in
        heirs.contains(inner.service) && inner.label != nil && !known.contains(inner.target)
          && inner.target.hasPrefix(outer.target + "/")
      }.map {
        let text = "another volume would hide what \(outer.service) has written to \($0.target)"
        return DeployLoss(name: "\(outer.service):\($0.target)", text: text)
      }
    }
  }

  /// The files that a service which goes on would no longer have.
  var files: [DeployLoss] {
    guard application.isCompose else { return [] }
    return running.mounts.filter { old in
      let heirs = heirs(of: old.service)
      let sent = application.mounts.filter { heirs.contains($0.service) && $0.label == nil }
      let trees: [String] = newGroups.filter { heirs.contains($0.name) }.flatMap(\.trees).map(\.path)
      return old.label == nil && !heirs.isEmpty && !trees.contains(old.target)
        && !sent.contains { $0.target == old.target || $0.source == old.source }
    }.map { .init(name: "\($0.service):\($0.target)", text: "\($0.service) would lose its file \($0.target)") }
  }

  /// The kept paths that a service would no longer have. Files that it has only read cost nothing.
  var keptPaths: [DeployLoss] {
    oldGroups.flatMap { old in
      let now = newGroups.filter { heirs(of: old.name).contains($0.name) }.flatMap(\.keptPaths)
      return old.keptPaths.filter { kept in
        !now.contains { $0.volume == kept.volume && ($0.path == kept.path || $0.isSent || $0.isTree) }
          && running.written.paths(of: old.name, at: kept.path)?.isEmpty != true
      }.map {
        let text: String = "what \(old.name) has written to \($0.path) would be left behind in \($0.volume)"
        return DeployLoss(name: "\(old.name):\($0.path)", text: text, volume: $0.volume)
      }
    }
  }

  /// The templates that both the checkout and the service have changed.
  var editedFiles: [DeployLoss] {
    oldGroups.flatMap { old -> [DeployLoss] in
      let before: [ComposeMount] = old.mounts(ofJob: running.name, secrets: [:])
      let bundled: [String] = mounts.filter { $0.service == old.name && !$0.bundles.isEmpty }.map(\.target)
      return old.keptPaths.filter { $0.isSent && !bundled.contains($0.path) }.flatMap { kept -> [DeployLoss] in
        let names: [String] = [old.name] + heirs(of: old.name)
        func text(of path: String, in all: [ComposeMount]) -> String? {
          all.first { names.contains($0.service) && $0.target == kept.path }?.files.first {
            kept.path + $0.suffix == path
          }?
          .text
        }
        return (running.written.paths(of: old.name, at: kept.path) ?? [])
          .filter { text(of: $0, in: before) != text(of: $0, in: mounts) }.map {
            let text: String = "\(old.name) has changed \($0), which this checkout's file would replace"
            return DeployLoss(name: "\(old.name):\($0)", text: text)
          }
      }
    }
  }

  /// What the instances that are replaced have in no volume, unless a volume on their host takes it over.
  func unkept(_ diff: DiffView, homes: [String: String]) -> [DeployLoss] {
    diff.taskGroups.filter { group in
      group.type == "Deleted" || group.tasks.contains { $0.annotations.contains(DeployLoss.replacement) }
        || group.updates.contains { $0.count > 0 && ($0.name.contains("destroy") || $0.name == "canary") }
    }.map(\.name).flatMap { name -> [DeployLoss] in
      let kept = newGroups.first { $0.name == name }?.keptPaths ?? []
      let folders: [String] = running.imageVolumes(of: name).filter { path, node in
        !kept.contains { $0.path == path && homes[$0.volume, default: node] == node }
      }.map(\.path)
      return folders.sorted().map {
        let text = "\(name) would lose any files in \($0), which is a VOLUME of its image with no volume mounted"
        return DeployLoss(name: "\(name):\($0)", text: text)
      }
    }
  }

  /// A new mount inside a tree of sources covers what has been written there.
  var hiddenSourceData: [DeployLoss] {
    oldGroups.flatMap { old -> [DeployLoss] in
      let heirs: [TaskGroupView] = newGroups.filter { self.heirs(of: old.name).contains($0.name) }
      let known: [String] = running.mounts.filter { $0.service == old.name }.map(\.target) + old.keptPaths.map(\.path)
      let wanted: [String] =
        mounts.filter { heirs.map(\.name).contains($0.service) }.map(\.target) + heirs.flatMap(\.keptPaths).map(\.path)
      return old.trees.flatMap { tree -> [DeployLoss] in
        let written: [String] = (running.written.paths(of: old.name, at: tree.path) ?? []).map { $0 + "/" }
        return wanted.filter { target in
          target.hasPrefix(tree.path + "/") && !known.contains(target)
            && written.contains { $0.hasPrefix(target + "/") || target.hasPrefix($0) }
        }.map {
          DeployLoss(name: "\(old.name):\($0)", text: "another mount would hide what \(old.name) has written to \($0)")
        }
      }
    }
  }

  /// A tree of sources takes over the files of the containers on its own host only.
  func strandedSourceData(homes: [String: String]) -> [DeployLoss] {
    running.written.answers.compactMap { answer in
      func tree(in groups: [TaskGroupView]) -> String? {
        groups.first { $0.name == answer.service }?.trees.first { $0.path == answer.target }?.volume
      }
      guard let path: String = answer.paths.first, tree(in: oldGroups) == nil, let volume: String = tree(in: newGroups),
        let home: String = homes[volume] ?? running.volumes?.first(where: { $0.name == volume })?.nodeID,
        home != answer.node
      else { return nil }
      let text: String = "\(answer.service) would lose files such as \(path), which are not on the host of \(volume)"
      return DeployLoss(name: "\(answer.service):\(answer.target)", text: text)
    }
  }
}
