import APIClient
import HTTP

/// The images of the ingress are named with their digests, because all jobs of a node share the tags of its engine.
enum ImagePin {
  /// The image without its digest.
  static func name(of image: String) -> String { String(image.prefix { $0 != "@" }) }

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
