import Compose
import HTTP

/// Finds the job that a Compose file stands for. Compose falls back on the folder's name, but one cluster is reached
/// from many folders: two of them may hold one application, and two applications may both be in a folder `app`.
enum ApplicationName {
  static func find(_ checkout: Checkout, _ client: APIClient) throws -> String {
    let call = checkout.invocation
    let outline = try ComposeOutline.read(
      checkout.paths.isEmpty ? ["."] : checkout.paths, name: call.flags.ifGiven(.name, call.flags.string),
      on: ComposeCommand.host(for: call))
    let name = outline.name
    if outline.isNamed { return name }
    guard checkout.hasName else {
      throw ClientError(text: "an archive has no name; add a line such as 'name: shop' to the file, or use -name shop")
    }
    /// By the repositories if both are known, and otherwise by the share of services that both have.
    func isSame(_ job: JobView, sharing percent: Int) throws -> Bool {
      let repository = checkout.repository.isEmpty ? "" : try ApplicationRecord(of: job.id, client).inputs.repository
      if !repository.isEmpty, repository == checkout.repository || job.id == name {
        return repository == checkout.repository
      }
      let groups = Set(job.jobSummary.summary.map(\.name))
      return outline.services.isEmpty
        ? job.id == name : groups.intersection(outline.services).count * 100 > groups.count * percent
    }
    let jobs = try client.list("/v1/jobs", of: JobView.self).filter { $0.parentID.isEmpty && $0.type == "service" }
    if let namesake = jobs.first(where: { $0.id == name }) {
      if try isSame(namesake, sharing: 0) { return name }
      throw ClientError(
        text: "the job \(name) seems to be another application; choose a name with -name, or replace that job with "
          + "-name \(name)")
    }
    guard
      let twin = try jobs.sorted(by: { $0.createIndex < $1.createIndex }).first(where: { try isSame($0, sharing: 50) })
    else { return name }
    throw ClientError(
      text:
        "this looks like \(twin.id) in a folder of another name; release it with -name \(twin.id), or make a second "
        + "application with -name \(name). A line 'name:' in the file settles it for every checkout")
  }
}
