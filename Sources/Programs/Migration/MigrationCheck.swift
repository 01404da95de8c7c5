import Base
import Configuration
import JSON
import JobFile
import Policies
import Runner
import Server

/// Collects the agents and jobs of a Nomad cluster, and gives each to the code that would judge it in nomadd.
///
/// This module knows how to find and read things. What is supported is decided by the table of settings, by job
/// admission and by the drivers.
struct MigrationCheck {
  var report = MigrationReport()
  let placeholders = Placeholders()
  /// `--var` and `--var-file`.
  var variables: [String] = []
  var variableFiles: [VariableFile] = []

  var settingsFiles: [SettingsFile] = []
  var agents: [CheckedAgent] = []
  var jobs: [FoundJob] = []
  /// All files by their names, because any may be the `source` of a template.
  var filesByName: [Substring: [RepositoryFile]] = [:]
  var drivers: Set<String> = []
  var access = AccessEvidence()
  /// What tasks need, with the position in `agents` of the client that comes closest.
  var permissions: [(permission: TaskRehearsal.Permission, client: Int, subject: String)] = []

  /// The key in JSON, or the block of Terraform's provider, which has underscores.
  private static let refusedLogin = TextSearch(
    stringLiteral: "(?i)" + unsupportedAuthKey.map(String.init).joined(separator: "_?") + #""?[\s:=]*\{"#)
  private static let consulRule: TextSearch = #"(?m)^\s*(\w+_prefix|service|key) +""#
  private static let volumeMode: TextSearch = #"(?m)^\s*(type|access_mode|attachment_mode)\s*=\s*"([a-z-]+)""#

  /// Takes note of a file of any kind.
  mutating func read(_ file: RepositoryFile) {
    access.read(file.text)
    filesByName[file.name, default: []].append(file)
    if file.path.contains(".json") || file.path.hasSuffix(".tf") { checkAuthMethod(file.path, file.text) }
    for document in file.documents {
      switch document.kind {
      case .job, .jobInJSON: readJob(document)
      case .agent, .settings: readSettings(document)
      case .policy: if !Self.consulRule.matches(document.text) { checkPolicy(document) }
      case .volume:
        let keys = Dictionary(Self.volumeMode.all(in: document.text).map { ($0[1], $0[2]) }) { first, _ in first }
        addVolume(document.path, type: keys["type"], access: keys["access_mode"], attachment: keys["attachment_mode"])
        for each in IntendedDifference.all where each.concerns(volumeFile: document.text) {
          report.add(each, document.path)
        }
      case nil: break
      }
    }
  }

  /// Judges everything that was read. Jobs come last, because they depend on the agents' settings.
  mutating func finish() {
    checkSettingsFiles()
    access.advise(agents, in: &report)
    assumeMissingAgents()
    for job in jobs { check(job) }
    reportPermissions()
    if drivers.isSuperset(of: ["docker", "podman"]) {
      report.add(.differs, "clients", "A client uses one engine. With Podman's socket_path, Podman runs both drivers")
    }
  }

  mutating func checkAuthMethod(_ subject: String, _ text: String) {
    guard Self.refusedLogin.matches(text) else { return }
    report.add(.blocks, subject, "nomadd does not support \(unsupportedAuthKey); use a client secret")
  }

  /// A volume can move if a job that uses it would be admitted.
  mutating func addVolume(_ subject: String, type: String?, access: String?, attachment: String?) {
    let volume: JSONValue = [
      "Name": "volume", "Source": "volume", "Type": .string(type ?? "csi"),
      "AccessMode": .string(access ?? "single-node-writer"), "AttachmentMode": .string(attachment ?? "file-system"),
    ]
    let task: JSONValue = ["Name": "user", "Driver": "docker", "Config": ["image": "user"]]
    let group: JSONValue = ["Name": "user", "Tasks": [task], "Volumes": ["volume": volume]]
    jobs.append(FoundJob(subject: subject, posted: ["ID": "user", "TaskGroups": [group]], heading: FoundJob.volumes))
  }

  private mutating func checkPolicy(_ file: RepositoryFile) {
    for outline in TemplateOutline.all(of: file, placeholders) {
      do {
        _ = try PolicyDocument(parsing: outline.text, as: .submitted)
        report.add(.works, file.path, "ACL policies")
      } catch {
        report.add(outline.text == file.text ? .blocks : .unchecked, file.path, error.message)
      }
    }
  }

  mutating func reportOmissions(of outline: TemplateOutline, in file: RepositoryFile) {
    for line in outline.omittedLines {
      report.add(.unchecked, "\(file.path):\(line)", "A template inserts text here; check the rendered file")
    }
  }
}
