import APIClient
import Base
import Daemon
import Glibc
import HTTP

/// Keeps the jobs of a rehearsal from acting in the real cluster's name unasked. It runs before there is a client.
struct Rehearsal {
  let cluster: RebuiltCluster

  /// Stops the jobs that must never run twice, and lists the others. Throws unless the operator lets them start.
  func prepare(asks: Bool) throws {
    let variables = try cluster.ask("vars").array ?? []
    var lines: [String] = []
    for job in try cluster.liveJobs() {
      if let reason = Self.reasonToStop(job) {
        try cluster.stop(job, because: reason)
        continue
      }
      let hosts = try OutsideHosts.named(in: settings(of: job, among: variables))
      let finding = hosts.isEmpty ? "names no outside host" : "would reach " + hosts.joined(separator: ", ")
      lines.append("      \(job.label)\(job.periodic.isNull ? "" : " (periodic)"): \(finding)\n")
    }
    guard !lines.isEmpty else { return }
    printNote(
      "These jobs start with their real secrets and data:\n" + lines.joined()
        + "    A program may know further hosts, as for payments or mail; only a firewall stops that.")
    guard asks else { return }
    printNote("Start them? [y/N]")
    if ["y", "yes"].contains(readLine()?.trimmed().lowercased()) { return }
    throw StartFailure(
      sentence: "no job has started; repeat this command with --yes, and --skip JOB for any to leave out")
  }

  private static func reasonToStop(_ job: JobView) -> String? {
    if job.namespace == "ingress", job.id == "certificates" { return "it would order certificates" }
    let usesCSI = job.taskGroups.contains { group in
      group.tasks.contains { $0.json["CSIPluginConfig"]?.isNull == false }
        || (group.volumes.json.object?.members ?? []).contains { $0.value.text("Type") == "csi" }
    }
    return usesCSI ? "it would attach the real CSI volumes" : nil
  }

  /// What the tasks are told, as lines: their arguments, environments and templates, and the variables that they name.
  private func settings(of job: JobView, among variables: [JSONValue]) throws -> [String] {
    func lines(_ items: JSONValue?) -> [String] {
      (items?.object?.members ?? []).map { "\($0.name)=\($0.value.string ?? "")" }
    }
    let tasks = job.taskGroups.flatMap(\.tasks)
    var found = tasks.flatMap { lines($0.env) + $0.templateTexts + $0.config.texts("args") }
    let references = tasks.flatMap { $0.templateTexts + $0.secrets.map { $0.path.quoted } }.joined()
    let own = "nomad/jobs/\(job.parentID.isEmpty ? job.id : job.parentID)/"
    for path in variables.filter({ $0.text("Namespace") == job.namespace }).map({ $0.text("Path") })
    where (path + "/").hasPrefix(own) || references.contains(path.quoted) {
      found += lines(try cluster.ask("var/" + path, in: job.namespace)["Items"])
    }
    return found
  }
}

/// Finds the hosts outside the cluster that a job's settings name.
enum OutsideHosts {
  private static let keyEndings = ["host", "hostname", "server", "addr", "address", "endpoint"]
  private static let innerEndings = [".nomad", ".consul", ".localhost"]

  /// Those of URLs, and the values of keys such as `SMTP_HOST`. The texts hold secrets, so nothing else is returned.
  static func named(in texts: [String]) -> [String] {
    var places: [Substring] = []
    for line in texts.flatMap({ $0.lowercased().split(whereSeparator: \.isNewline) }) {
      for url in line.split(separator: "://", omittingEmptySubsequences: false).dropFirst() {
        // A password may hold any character, or be a template's action.
        let hasPassword = url.prefix { $0 != "/" }.contains { ":@".contains($0) }
        places.append(hasPassword ? url.split(separator: "@").last ?? "" : url)
      }
      let halves = line.split(maxSplits: 1) { "=:".contains($0) }.map { $0.filter { !" \"'".contains($0) } }
      if halves.count == 2, keyEndings.contains(where: halves[0].hasSuffix) { places.append(halves[1][...]) }
    }
    let hosts = places.map { String($0.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || ".-".contains($0)) }) }
    return Set(hosts).filter { host in
      if let address = IPAddress(host) { return !address.isLoopback && !address.isUnspecified }
      return host.contains(".") && host.last?.isLetter == true && !innerEndings.contains(where: host.hasSuffix)
    }.sorted()
  }
}
