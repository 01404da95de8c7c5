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
    /// Nil unless both repositories are known.
    func hasSameRepository(_ job: JobView) throws -> Bool? {
      let repository = checkout.repository.isEmpty ? "" : try ApplicationRecord(of: job.id, client).inputs.repository
      return repository.isEmpty ? nil : repository == checkout.repository
    }
    /// Whether both have more than half of the services of the shorter list (`min`), or of the longer (`max`).
    func hasSameServices(_ job: JobView, of choose: (Int, Int) -> Int) -> Bool? {
      let groups = Set(job.jobSummary.summary.map(\.name))
      let count = choose(groups.count, outline.services.count)
      return count == 0 ? nil : groups.intersection(outline.services).count * 2 > count
    }
    let jobs = try client.list("/v1/jobs", of: JobView.self).filter { $0.parentID.isEmpty && $0.type == "service" }
    if let namesake = jobs.first(where: { $0.id == name }) {
      let isAlike = hasSameServices(namesake, of: min) ?? true
      let isSame = try hasSameRepository(namesake) ?? isAlike
      if isSame || (outline.isNamed && isAlike) || call.flags.bool(.force) { return name }
      throw ClientError(
        text: "the job \(name) seems to be another application; choose another -name, or replace it with -force")
    }
    if outline.isNamed { return name }
    for twin in jobs.sorted(by: { $0.createIndex < $1.createIndex }) {
      guard try hasSameServices(twin, of: max) == true || hasSameRepository(twin) == true else { continue }
      throw ClientError(
        text: "this may be \(twin.id) in a folder of another name; if so, use -name \(twin.id), and for a new "
          + "application -name \(name). A line 'name:' in the file settles it for every checkout")
    }
    return name
  }
}
