import Base
import Compose
import HTTP
import IngressRecords
import JobRules
import Workload

/// Finds the files that make the application, and reads them and the cluster. That changes nothing.
extension Checkout {
  struct Reading {
    let application: Application
    let running: RunningApplication
    let client: APIClient
    /// Converts a Compose file again, in view of this data.
    var reread: ((KeptData) throws -> Application)?
  }

  /// Nil after printing what is wrong with a job file.
  func read(_ client: APIClient) throws -> Reading? {
    let call = invocation
    let jobFiles = names.filter { $0.hasSuffix(".nomad.hcl") || $0.hasSuffix(".nomad") }
    let isChosen = try self.paths.isEmpty && ComposeOutline.hasChosenFiles(on: ComposeCommand.host(for: call))
    // With COMPOSE_FILE the folder stands for those files, and not for the compose.yaml of an earlier release.
    let usual = isChosen ? "." : ComposeOutline.usualFiles.first(where: names.contains)
    var paths = self.paths.isEmpty && usual == nil ? jobFiles : self.paths
    if paths.isEmpty, usual == nil {
      throw ClientError(text: "this folder has neither a compose.yaml nor a *.nomad.hcl; name the file to deploy")
    }
    if paths.allSatisfy(\.isYAML) {
      let running = try RunningApplication.read(ApplicationName.find(self, client), withSecrets: true, client)
      if paths.isEmpty { paths = try rememberedPaths(running, usual: usual) }
      if paths.isEmpty, let usual, !jobFiles.isEmpty, !running.record.variable.exists {
        paths = [usual] + jobFiles
      } else if paths.allSatisfy(\.isYAML) {
        let read: (KeptData) throws -> Application = try composeReader(paths, running, client)
        return Reading(application: try read(KeptData()), running: running, client: client, reread: read)
      }
    }
    guard paths.count == 1 else {
      throw ClientError(text: "name one of \(paths.joined(separator: ", ")), as in: nomad deploy \(paths[0])")
    }
    if let flag = [FlagName.name, .host, .from, .envFile].first(where: call.flags.isGiven) {
      throw ClientError(text: "-\(flag.rawValue) is for Compose files; give the job file a variable, and use -var")
    }
    guard let submitted = SubmittedJob.read(call, path: paths[0]), let own = submitted.client(call) else { return nil }
    try Self.requireSafeMounts(in: submitted)
    let running = try RunningApplication.read(submitted.id, withSecrets: false, own)
    var application = Application(jobFile: submitted, path: paths[0], identity: identity, running)
    try readNeighbors(of: &application)
    return Reading(application: application, running: running, client: own)
  }

  private static func requireSafeMounts(in file: SubmittedJob) throws(ClientError) {
    let job: JobDefinition
    do throws(JobShapeError) { job = try Admission().canonicalize(file.job) } catch {
      throw ClientError(text: error.text)
    }
    guard let risk = DataRisks.all(in: job).first?.text else { return }
    throw ClientError(text: "nothing was changed, because \(risk)".withoutControls())
  }

  /// The files of the last release, for a command that names none. Others can write the record, so it may only choose
  /// between the folder's Compose file and the job file that has the application's name.
  private func rememberedPaths(_ running: RunningApplication, usual: String?) throws -> [String] {
    let paths = running.record.inputs.paths
    guard !paths.isEmpty, paths.allSatisfy(invocation.system.exists) else { return [] }
    if usual == ".", paths.allSatisfy(\.isYAML) { return [] }
    if paths.count == 1, paths[0] == usual || paths[0] == running.name + ".nomad.hcl" { return paths }
    let former = paths.joined(separator: ", ").withoutControls()
    throw ClientError(text: "the last release was made from \(former); name the files that you want to deploy")
  }

  private func volumeFiles() throws -> [(name: String, content: JSONValue)] {
    try names.filter { $0.hasSuffix("volume.hcl") }.map { name in
      let bytes = try invocation.system.read(name)
      do throws(SpecificationFile.Failure) {
        return (name, try SpecificationFile.content(bytes, name: name, isJSON: SpecificationFile.looksLikeJSON(bytes)))
      } catch {
        throw ClientError(text: "\(name): \(error.text)")
      }
    }
  }

  /// Reads the volume files and the Dockerfile beside a job file.
  private func readNeighbors(of application: inout Application) throws {
    application.volumeFiles = try volumeFiles()
    guard names.contains("Dockerfile") else { return }
    let name = application.job.id
    let own = Set(application.job.images).filter {
      ImageReference.canonical($0)?.split(separator: "/").last?.hasPrefix(name + ":") == true
    }
    guard let image = own.first, own.count == 1 else {
      return application.notes.append(
        "The Dockerfile is not built. That needs one image with the job's name, such as \(name):1.")
    }
    application.builds = [ImageBuild(image: image, arguments: ["build", "-t", image, "."])]
  }

  private func composeReader(_ paths: [String], _ running: RunningApplication, _ client: APIClient) throws
    -> (KeptData) throws -> Application
  {
    let call = invocation
    if let flag = [FlagName.var, .varFile].first(where: call.flags.isGiven) {
      throw ClientError(text: "-\(flag.rawValue) is for job files; a Compose file takes its variables from .env")
    }
    var workplace = Workplace(host: ComposeCommand.host(for: call), identity: identity)
    // Without ACLs there is no token, and this request fails.
    let response = try client.sendUnchecked("GET", "/v1/acl/token/self")
    if response.status == 200, case let token = try client.json(response), token.text("AccessorID").count == 36 {
      workplace.token = token.text("Name")
    }
    workplace.isPipeline = identity.place.isEmpty || !["", "false", "0"].contains(call.environment("CI") ?? "")
    workplace.tracked = tracked
    workplace.listed = listed
    if let file: String = call.system.variablesFile {
      workplace.secretFiles = [file.normalizedPath]
      workplace.tracked = { try tracked($0)?.filter { $0.key != ".env" } }
    }
    let source: RunningApplication? = try ApplicationCopy.source(for: running.name, client, call)
    if let source { try inherit(from: source, into: &workplace, running) }
    if !call.flags.strings(.lose).contains(AccessChecks.lossName), let job = (source ?? running).current {
      let tags = job.taskGroups.map {
        ($0.name, $0.services.map(\.tags).filter(TraefikTags.asksForRoutes).flatMap { $0 })
      }
      workplace.host.inheritedChecks = AccessChecks(tags: Dictionary(tags) { $1 }, onlyInherited: source == nil)
    }
    let hosts = call.flags.isGiven(.host) ? call.flags.strings(.host).filter { !$0.isEmpty } : nil
    let choices = try running.record.inputs.mountChoices.adding(
      copy: call.flags.strings(.copy), keep: call.flags.strings(.keep), lose: call.flags.strings(.lose), running)
    let sender = MountSender(workplace, running, choices: choices)
    return { [workplace] kept in
      var workplace: Workplace = workplace
      workplace.host.keptFolders = kept.folders
      workplace.host.sourceStates = kept.sourceStates
      var application = try Application(compose: paths, hosts: hosts, at: workplace, running, sender: sender)
      application.volumeAmendments = try volumeFiles()
      application.hasGivenName = call.flags.isGiven(.name)
      application.sharing = try ApplicationCopy.sharing(by: application, running, from: source, client)
      try ComposeVolumes.settle(in: &application, running, client, call)
      return application
    }
  }

  /// Hides this checkout's own files of settings, unless they are as committed, so that remembered ones stand in.
  private func inherit(from source: RunningApplication, into workplace: inout Workplace, _ running: RunningApplication)
    throws
  {
    workplace.inherited = ApplicationCopy.files(of: source)
    let all: Set<String> = Set(workplace.inherited.keys).union(running.privateInputs.texts.keys).union([".env"])
    let committed: [String: Bool] = try tracked(all.filter { !$0.hasPrefix("/") }.sorted()) ?? [:]
    let disk: ComposeHost = workplace.host
    let hidden: [String] = all.filter { committed[$0] != true && !$0.isYAML }.map {
      disk.path(ofKey: $0).normalizedPath
    }
    workplace.secretFiles = hidden
    workplace.host.entry = { hidden.contains($0) ? .missing : disk.entry($0) }
    workplace.host.read = { hidden.contains($0) ? nil : disk.read($0) }
  }
}
