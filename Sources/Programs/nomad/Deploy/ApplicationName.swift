import Base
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
    guard outline.isNamed || checkout.hasName else {
      throw ClientError(text: "an archive has no name; add a line such as 'name: shop' to the file, or use -name shop")
    }
    let jobs = try client.list("/v1/jobs", of: JobView.self).filter { $0.parentID.isEmpty && $0.type == "service" }
    // The plan tells whether a job of this name is the same application.
    if outline.isNamed || jobs.contains(where: { $0.id == name }) { return name }
    let repository = checkout.identity.repository
    for twin in jobs.sorted(by: { $0.createIndex < $1.createIndex }) {
      let groups = Set(twin.jobSummary.summary.map(\.name))
      let isAlike = groups.intersection(outline.services).count * 2 > max(groups.count, outline.services.count)
      let other = try repository.isEmpty ? "" : ApplicationRecord(of: twin.id, client).inputs.repository
      guard other.isEmpty ? isAlike : other == repository else { continue }
      throw ClientError(
        text:
          "this may be the application \(twin.id.quoted) in a folder of another name; if so, use -name \(twin.id), "
          + "and for a new application -name \(name). A line 'name:' in the file settles it for every checkout")
    }
    return name
  }
}
