import Base
import JSON

extension CloudProvider {
  static let aws = CloudProvider(
    name: "aws", selectors: ["region", "tag_key", "tag_value", "addr_type"],
    settings: [
      "access_key_id": nil, "secret_access_key": nil, "session_token": nil, "service": nil,
      "endpoint": "AWS_ENDPOINT_URL_EC2",
    ],
    required: [["tag_key", "tag_value"]],
    choices: ["addr_type": ["private_v4", "public_v4", "public_v6"], "service": ["ec2"]],
    firmware: [("sys_vendor", "Amazon EC2"), ("bios_version", "amazon")], metadataVariable: EC2.metadataVariable,
    list: EC2.list, describe: EC2.describe)
}

private enum EC2 {
  typealias Keys = (id: String, secret: String, session: String?)

  static let metadataVariable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"

  /// The regions that have a domain of their own, by the start of their names.
  private static let partitions: [String: String] = [
    "cn-": "amazonaws.com.cn", "eusc-": "amazonaws.eu", "us-iso-": "c2s.ic.gov", "us-isob-": "sc2s.sgov.gov",
    "eu-isoe-": "cloud.adc-e.uk", "us-isof-": "csp.hci.ic.gov",
  ]

  static func list(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> CloudProvider.Machines {
    let region = try access.inPlace(of: "region") {
      try query["region"] ?? access.variable("AWS_REGION")
        ?? access.field("region", of: metadata(access, "dynamic/")["instance-identity/document"])
    }
    guard region.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }) else {
      throw CloudFailure("the region is not a name such as us-east-1")
    }
    let keys = try keys(query, access)
    func list(at url: String) throws(CloudFailure) -> CloudProvider.Machines {
      let headers = keys.session.map { ["X-Amz-Security-Token: " + $0] } ?? []
      let request = CloudRequest(method: "POST", url: url, headers: headers, signing: (region, keys.id, keys.secret))
      return try instances(query, request, access)
    }
    if let endpoint = query["endpoint"] ?? access.variable("AWS_ENDPOINT_URL") {
      return try list(at: endpoint.contains("://") ? endpoint : "https://" + endpoint)
    }
    if let domain: String = partitions.first(where: { region.hasPrefix($0.key) })?.value {
      return try list(at: "https://ec2.\(region).\(domain)/")
    }
    // Only the first name has IPv6 addresses, while a private network or a proxy may lead only to the second.
    do { return try list(at: "https://ec2.\(region).api.aws/") } catch let first {
      guard first.status == nil else { throw first }
      do { return try list(at: "https://ec2.\(region).amazonaws.com/") } catch {
        throw CloudFailure("\(first); \(error)")
      }
    }
  }

  private static func instances(_ query: CloudQuery, _ request: CloudRequest, _ access: CloudAccess)
    throws(CloudFailure) -> CloudProvider.Machines
  {
    let paths = ["public_v4": "instancesSet/item/ipAddress", "public_v6": "ipv6AddressesSet/item/ipv6Address"]
    var request = request
    var machines: CloudProvider.Machines = (0, [])
    var next: String?
    for _ in 0..<CloudAccess.pagesMax {
      request.form = form([
        "Action": "DescribeInstances", "Filter.1.Name": query["tag_key"].map { "tag:" + $0 },
        "Filter.1.Value.1": query["tag_value"], "Filter.2.Name": "instance-state-name", "Filter.2.Value.1": "running",
        "MaxResults": "1000", "NextToken": next, "Version": "2016-11-15",
      ])
      guard let page = XMLLeaves(try access.text(request)), page.root == "DescribeInstancesResponse" else {
        throw CloudFailure("the answer of \(request.host) is not a list of instances")
      }
      machines.count += page["instancesSet/item/instanceId"].count
      machines.addresses += page[paths[query.addressType] ?? "instancesSet/item/privateIpAddress"]
      next = page["DescribeInstancesResponse/nextToken"].first
      if next == nil { return machines }
    }
    throw .endlessList
  }

  /// From the entry, the environment, the user's credentials file, or the instance's role. Sources are never mixed.
  private static func keys(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> Keys {
    let sources: [(String) -> String?] = [
      { query[$0] }, { access.variable("AWS_" + $0.uppercased()) }, { profile(access)["aws_" + $0] },
    ]
    for source in sources {
      guard let id = source("access_key_id"), let secret = source("secret_access_key") else { continue }
      return (id, secret, source("session_token"))
    }
    return try access.inPlace(of: "access_key_id and secret_access_key") {
      let roles = metadata(access, "meta-data/iam/security-credentials/")
      guard let role = try roles.values(["name": ""])["name"], case let keys = try access.json(roles[role]),
        let id = keys.first("AccessKeyId"), let secret = keys.first("SecretAccessKey")
      else { throw CloudFailure("the instance needs a role that allows ec2:DescribeInstances") }
      return (id, secret, keys.first("Token"))
    }
  }

  private static func profile(_ access: CloudAccess) -> [String: String] {
    let path =
      access.variable("AWS_SHARED_CREDENTIALS_FILE") ?? access.variable("HOME").map { $0 + "/.aws/credentials" }
    let lines = (path.flatMap(access.file) ?? "").split(whereSeparator: \.isNewline).map { String($0).trimmed() }
    let heading = "[\(access.variable("AWS_PROFILE") ?? "default")]"
    var values: [String: String] = [:]
    for line in lines.drop(while: { $0 != heading }).dropFirst().prefix(while: { !$0.hasPrefix("[") }) {
      let parts = line.split(separator: "=", maxSplits: 1).map { String($0).trimmed() }
      if parts.count == 2 { values[parts[0]] = parts[1] }
    }
    return values
  }

  private static func metadata(_ access: CloudAccess, _ folder: String) -> MetadataEndpoint {
    let url = (access.variable(metadataVariable)?.trimmed { $0 == "/" } ?? CloudAccess.metadataURL) + "/latest/"
    let request = CloudRequest(
      method: "PUT", url: url + "api/token", headers: ["X-Aws-Ec2-Metadata-Token-Ttl-Seconds: 300"], form: "",
      isMetadata: true)
    // The token does not reach a container by default. Version 1 of the service needs none, or else reports the error.
    let headers = (try? access.text(request)).map { ["X-Aws-Ec2-Metadata-Token: " + $0] } ?? []
    return MetadataEndpoint(access: access, url: url + folder, headers: headers)
  }

  static func describe(_ access: CloudAccess) throws(CloudFailure) -> [String: String] {
    let metadata = metadata(access, "meta-data/")
    let values = try metadata.values([
      "ami-id": "ami-id", "instance-life-cycle": "instance-life-cycle", "instance-type": "instance-type",
      "placement.availability-zone": "placement/availability-zone", "unique.hostname": "hostname",
      "unique.instance-id": "instance-id", "unique.local-hostname": "local-hostname", "unique.local-ipv4": "local-ipv4",
      "unique.mac": "mac", "unique.public-hostname": "public-hostname", "unique.public-ipv4": "public-ipv4",
    ])
    guard let mac = values["unique.mac"] else { return values }
    return try metadata.values(["unique.public-ipv6": "network/interfaces/macs/\(mac)/ipv6s"]).merging(values) { $1 }
  }
}
