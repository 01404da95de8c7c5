import APIClient
import HTTP

/// The images of the ingress are named with their digests, because all jobs of a node share the tags of its engine.
enum ImagePin {
  /// The image without its digest.
  static func name(of image: String) -> String { String(image.prefix { $0 != "@" }) }

  /// The image for a job whose operator has chosen none. That is the default, unless the job has a later version of it:
  /// Traefik's releases fix holes, and add options that jobs may use by now. An image that no registry has confirmed
  /// and that runs nowhere may not exist, and is replaced.
  static func standard(for job: IngressJob, _ client: IngressClient, at now: Int64) throws -> String {
    let stored: String =
      try client.find("/v1/job/" + job.rawValue, as: JobView.self)?.image(ofTask: job.container) ?? ""
    let prefix: Substring = job.defaultImage.prefix { $0 != "." }
    func version(_ image: String) -> [Int] { image.split(separator: ".").dropFirst().compactMap { Int($0) } }
    guard stored.hasPrefix(prefix + "."),
      version(job.defaultImage).lexicographicallyPrecedes(version(name(of: stored))),
      try stored.contains("@") || !IngressJobHealth(job, client, at: now).workingNodes.isEmpty
    else { return job.defaultImage }
    return name(of: stored)
  }

  /// Has a node ask the registry. Without a digest it warns, and returns the image as it is.
  static func pinned(_ image: String, _ client: IngressClient, _ call: any IngressCall) -> String {
    guard !image.contains("@") else { return image }
    let reason: String
    do {
      let digest = try digest(of: image, client)
      if digest.hasPrefix("sha256:"), digest.isAlphanumeric(or: ":") { return image + "@" + digest }
      reason = "no host has found its digest in a registry"
    } catch {
      reason = FailureLog.text(of: error)
    }
    call.printError("Warning: \(image) is not pinned (\(reason)). 'nomad ingress update' tries again.")
    return image
  }

  private static func digest(of image: String, _ client: IngressClient) throws -> String {
    var api = client.api
    api.timeouts.read = 300
    let body = Array((["Image": .string(image)] as JSONValue).text().utf8)
    while true {
      let response = try api.sendUnchecked("PUT", "/v1/images/resolve", body: body)
      guard response.status == 200 else { throw ClientError(response) }
      let progress = try api.json(response)
      guard progress.text("Failure").isEmpty else { throw ClientError(text: progress.text("Failure")) }
      if !progress.flag("Busy") { return progress.text("Digest") }
    }
  }
}
