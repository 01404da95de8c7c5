import Archive
import Base
import Compose
import HTTP
import IngressRecords
import Workload

/// Finds where a service would see other bytes in a mount than under Compose on this machine.
struct MountLosses {
  let application: Application
  let running: RunningApplication
  let sender: MountSender

  private var host: ComposeHost { sender.workplace.host }

  /// Those that are asked about only once, because accepting them takes nothing from the cluster.
  var unsentFiles: [DeployLoss] {
    var losses: [DeployLoss] = []
    let volumes = Set(application.mounts.filter { $0.label != nil && $0.source.first == "." }.map(\.source))
    let former = Set(running.forCompose.sources.values)
    for (source, folder) in sender.dataFolders.sorted(by: { $0.key < $1.key }) where !former.contains(source) {
      let name = Self.shown(source)
      let text = "\(name)\(folder) may hold this machine's own data, which stays here unless you add -copy \(name)"
      losses.append(.init(name: name, text: text))
    }
    for source in volumes.intersection(former).sorted() where sender.hasCommittedFiles(in: source) {
      let text = "\(Self.shown(source)) stays a volume, which does not get this checkout's files"
      losses.append(.init(name: Self.shown(source), text: text + "; for those, deploy once without the mount"))
    }
    return losses
  }

  /// The folders in which a service that visitors reach would get private files. It may be a web server that hands out
  /// whatever is there, which on a laptop did no harm. They are asked about once.
  var servedFiles: [DeployLoss] {
    application.job.taskGroups.filter(\.isReachedByVisitors).flatMap { group -> [DeployLoss] in
      let own = application.mounts.filter { $0.service == group.name && $0.label == nil }
      return own.compactMap { folder in
        guard let sent = sender.sent[folder.source] else { return nil }
        let variables = own.filter {
          $0.target.hasPrefix(folder.target + "/") && application.inputs.uncommitted.texts[Self.key($0.source)] != nil
        }
        let paths = variables.map(\.target) + sent.ignored.filter { !$0.isEmpty }.map { folder.target + $0 }
        guard let first = paths.first else { return nil }
        let text =
          "\(group.name) might show visitors \(first)\(paths.count > 1 ? " and other files that Git ignores" : ""), "
          + "unless it serves only a part of \(folder.target), or you mount only that part"
        return DeployLoss(name: "secrecy:" + group.name + ":" + folder.target, text: text)
      }
    }
  }

  /// The mounts of a build's sources that lack `.env`, if that has a variable which reaches the service in no other
  /// way. `used` has those that the Compose files read.
  func unseenVariables(besides used: Set<String>) -> [DeployLoss] {
    guard let text = application.inputs.uncommitted.texts[".env"] else { return [] }
    let names = EnvFile(text).values.keys.filter { !used.contains($0) && !$0.hasPrefix("COMPOSE_") }.sorted()
    return application.job.taskGroups.compactMap { group in
      let lines = KeptPath.all(in: group.service?.json["Meta"]?[KeptPath.metaKey]?.string)
      guard let path = lines.first(where: { application.sources[$0.volume] == "sources:./." })?.path,
        !application.mounts.contains(where: { $0.service == group.name && $0.target == path + "/.env" }),
        let name = names.first(where: { group.service?.json["Env"]?[$0] == nil })
      else { return nil }
      let text =
        "\(group.name) would not find \(name) in \(path)/.env, unless you give it env_file: .env or mount that file"
      return DeployLoss(name: "\(group.name):\(path)/.env", text: text)
    }
  }

  private static func key(_ source: String) -> String { String(source.trimmingPrefix("./")) }

  /// The mounts whose files from another checkout this one would replace.
  var foreignFiles: [DeployLoss] {
    sender.sent.filter(\.value.isTakenFromOthers).keys.sorted().map { source in
      let name = Self.key(source)
      return DeployLoss(
        name: name, text: "\(name), which another checkout has brought, would be replaced by this one's")
    }
  }

  /// The files that both the checkout and a service have changed. `list` asks for the entries of a written folder.
  /// `local` has the paths of those among a build's sources that Git ignores: a run on this machine has made them, and
  /// no release.
  func conflicts(list: (WrittenPaths.Answer, String) throws -> [WrittenPaths.File]) throws
    -> (replaced: [DeployLoss], databases: [DeployLoss], local: [String])
  {
    var replaced: [DeployLoss] = []
    var databases: [DeployLoss] = []
    var local: [String] = []
    var seen: Set<String> = []
    for answer in running.written.answers {
      guard let (root, isSent, build) = try source(of: answer) else { continue }
      var files = answer.files
      while let file = files.popLast() {
        let suffix = String(file.path.dropFirst(answer.target.count))
        guard !file.isFolder else {
          if sender.disk.examine(root + suffix)?.kind == .folder { files += try list(answer, file.path) }
          continue
        }
        guard file.ownHash != nil, isSent(suffix), let hash = sender.disk.hash(of: root + suffix),
          hash != file.sourceHash, hash != file.ownHash, seen.insert(root + suffix).inserted
        else { continue }
        let name = "\(answer.service):\(file.path)"
        // Git is asked about the file itself, because the list of a folder lacks the files of its submodules too.
        if build?.asks(for: root + suffix) == false, try sender.workplace.listed(root + suffix)?.isEmpty == true {
          local.append(root + suffix)
        } else if file.isDatabase {
          let text = "\(answer.service) has written to the database \(file.path), so this checkout's copy stays unused"
          databases.append(DeployLoss(name: name, text: text))
        } else {
          let remedy = build == nil ? "unless you add -keep \(name)" : "unless .dockerignore lists it"
          let text = "\(answer.service) has changed \(file.path), which this checkout's file would replace, \(remedy)"
          replaced.append(DeployLoss(name: name, text: text))
        }
      }
    }
    return (replaced.sorted { $0.name < $1.name }, databases.sorted { $0.name < $1.name }, local.sorted())
  }

  /// The path on this machine from which the release fills a mount, which of the files in there it takes, and the build
  /// that carries them. Without a build, they travel as a bundle.
  private func source(of answer: WrittenPaths.Answer) throws
    -> (root: String, isSent: (String) -> Bool, build: BuildContext?)?
  {
    let mount = application.mounts.first { $0.service == answer.service && $0.target == answer.target }
    if let mount, let sent = sender.sent[mount.source] {
      return (sent.path, { sent.names.contains(FilePack.escaped(Array($0.utf8))) }, nil)
    }
    let group = application.job.taskGroups.first { $0.name == answer.service }
    let label = KeptPath.all(in: group?.service?.json["Meta"]?[KeptPath.metaKey]?.string)
      .first { $0.path == answer.target && $0.isTree && $0.kind != .guest }?.volume
    guard let source = label.flatMap({ application.sources[$0] }), source.hasPrefix("sources:"),
      let folder = application.builds.first(where: { $0.image == group?.service?.image })?.arguments.last
    else { return nil }
    let root = host.resolve(host.path(ofKey: String(source.trimmingPrefix("sources:"))).normalizedPath)
    let context = try BuildContext(host.path(ofKey: folder), dockerfile: nil, secretFiles: application.secretFiles)
    return (root, { context.sends(root + $0) }, context)
  }

  private static func shown(_ source: String) -> String { source == "./." ? "." : source }
}

extension TaskGroupView {
  fileprivate var isReachedByVisitors: Bool {
    services.contains { TraefikTags.asksForRoutes($0.tags) }
      || networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.contains { $0.json.text("HostNetwork") == "public" }
  }
}
