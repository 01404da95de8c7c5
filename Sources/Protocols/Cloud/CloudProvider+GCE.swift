import Base
import Crypto
import JSON

extension CloudProvider {
  static let gce = CloudProvider(
    name: "gce", selectors: ["project_name", "zone_pattern", "tag_value", "label_key", "label_value"],
    settings: ["credentials_file": "GOOGLE_APPLICATION_CREDENTIALS"],
    required: [["tag_value"], ["label_key", "label_value"]], firmware: [("product_name", "Google Compute Engine")],
    metadataVariable: ComputeEngine.metadataVariable, list: ComputeEngine.list, describe: ComputeEngine.describe)
}

private enum ComputeEngine {
  static let metadataVariable = "GCE_METADATA_HOST"
  private static let haltedStates: [String] = [
    "DEPROVISIONING", "STOPPED", "STOPPING", "SUSPENDED", "SUSPENDING", "TERMINATED",
  ]

  static func list(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> CloudProvider.Machines {
    let machines = try instances(query, access).filter { machine in
      !haltedStates.contains(machine.first("status") ?? "")
        && query["tag_value"].map(machine.texts("tags.items").contains) != false
        && query["label_key"].map { machine["labels"]?[$0]?.string == query["label_value"] ?? "" } != false
    }
    return (machines.count, machines.compactMap { $0.first("networkInterfaces.networkIP") })
  }

  private static func instances(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> [JSONValue] {
    let project = try access.inPlace(of: "project_name") {
      try query["project_name"] ?? access.text(metadata(access, "project/")["project-id"])
    }
    let headers = bearer(try token(query, access))
    func items(_ path: String, filter: String? = nil) throws(CloudFailure) -> [JSONValue] {
      let url =
        "https://compute.googleapis.com/compute/v1/projects/\(project.percentEncoded())/\(path)?"
        + form(["prettyPrint": "false", "filter": filter])
      return try access.pages(url, headers: headers) { page, _ in
        page.first("nextPageToken").map { url + "&" + form(["pageToken": $0]) }
      }.flatMap { $0.all("items") }
    }
    // There are over a hundred zones, so they are asked one by one only if the list of all is refused.
    if query["zone_pattern"] == nil {
      do {
        return try items("aggregated/instances").flatMap { $0.object?.members ?? [] }.flatMap {
          $0.value.all("instances")
        }
      } catch {
        guard let status = error.status, status != 429 else { throw error }
      }
    }
    var found: [JSONValue] = []
    for zone in try items("zones", filter: query["zone_pattern"].map { "name eq " + $0 }).flatMap({ $0.texts("name") })
    {
      found += try items("zones/\(zone.percentEncoded())/instances")
    }
    return found
  }

  /// An access token of the machine's service account, or for the key of one in a file (RFC 7523).
  private static func token(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> String {
    guard let path = query["credentials_file"] else {
      return try access.inPlace(of: "credentials_file") {
        try access.field("access_token", of: metadata(access, "instance/")["service-accounts/default/token"])
      }
    }
    guard let account = access.file(path).flatMap({ try? JSONValue(parsing: Array($0.utf8)) }),
      let email = account.first("client_email"), let key = account.first("private_key")
    else { throw CloudFailure("the credentials_file cannot be read, or is not the JSON key of a service account") }
    let url = account.first("token_uri") ?? "https://oauth2.googleapis.com/token"
    let header: JSONValue = ["alg": "RS256", "typ": "JWT"]
    let claims: JSONValue = [
      "iss": .string(email), "aud": .string(url), "scope": "https://www.googleapis.com/auth/compute.readonly",
      "iat": .integer(access.now.unixSeconds), "exp": .integer(access.now.unixSeconds + 600),
    ]
    var assertion = [header, claims].map { Base64.encodeForURL(Array($0.text().utf8)) }.joined(separator: ".")
    do { assertion += "." + Base64.encodeForURL(try PrivateKey(pem: key).sign(Array(assertion.utf8))) } catch {
      throw CloudFailure("the credentials_file cannot be used: \(error)")
    }
    let body = form(["grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": assertion])
    return try access.field("access_token", of: CloudRequest(method: "POST", url: url, form: body))
  }

  private static func metadata(_ access: CloudAccess, _ folder: String) -> MetadataEndpoint {
    let url = access.variable(metadataVariable).map { "http://" + $0 } ?? CloudAccess.metadataURL
    return MetadataEndpoint(
      access: access, url: url + "/computeMetadata/v1/" + folder, headers: ["Metadata-Flavor: Google"])
  }

  static func describe(_ access: CloudAccess) throws(CloudFailure) -> [String: String] {
    func lastPart(_ path: String?) -> String? { path?.split(separator: "/").last.map(String.init) }
    let metadata = metadata(access, "instance/")
    var values = try metadata.values([
      "machine-type": "machine-type", "zone": "zone", "cpu-platform": "cpu-platform", "unique.hostname": "hostname",
      "unique.id": "id", "scheduling.automatic-restart": "scheduling/automatic-restart",
      "scheduling.on-host-maintenance": "scheduling/on-host-maintenance",
      "scheduling.preemptible": "scheduling/preemptible",
    ])
    for name in ["machine-type", "zone"] { values[name] = lastPart(values[name]) }
    for interface in try metadata.document("network-interfaces/?recursive=true").all("") {
      guard let network = lastPart(interface.first("network")) else { continue }
      values["network.\(network)"] = "true"
      values["unique.network.\(network).ip"] = interface.first("ip")
      for (number, address) in interface.texts("accessConfigs.externalIp").enumerated() {
        values["unique.network.\(network).external-ip.\(number)"] = address
      }
    }
    for tag in try metadata.document("tags").texts("") { values[attribute("tag", named: tag)] = "true" }
    // Whoever may read nodes sees their attributes, and what sets a machine up often holds a join token.
    for member in try metadata.document("attributes/?recursive=true").object?.members ?? [] {
      guard !member.name.contains("-script"), member.name != "user-data", let value = member.value.string?.trimmed(),
        !value.contains("nj1.")
      else { continue }
      values[attribute("attr", named: member.name)] = value
    }
    return values
  }
}
