import Base
import JSON

/// The clouds whose API takes a fixed token.
extension CloudProvider {
  static let digitalOcean = CloudProvider(
    name: "digitalocean", selectors: ["region", "tag_name"], settings: ["api_token": "DIGITALOCEAN_TOKEN"],
    required: [["tag_name"]], firmware: [("sys_vendor", "DigitalOcean")]
  ) { query, access throws(CloudFailure) in
    let url = "https://api.digitalocean.com/v2/droplets?" + form(["per_page": "200", "tag_name": query["tag_name"]])
    let pages = try access.pages(url + "&page=1", headers: query.authorization()) { page, next in
      page.first("links.pages.next").map { _ in url + "&page=\(next)" }
    }
    let machines = pages.flatMap { $0.all("droplets") }.filter {
      $0.first("status") != "off" && [nil, $0.first("region.slug")].contains(query["region"])
    }
    let networks = machines.compactMap { $0.all("networks.v4").first { $0.first("type") == "private" } }
    return (machines.count, networks.flatMap { $0.texts("ip_address") })
  } describe: { access throws(CloudFailure) in
    try MetadataEndpoint(access: access, url: CloudAccess.metadataURL + "/metadata/v1/").values([
      "region": "region", "unique.id": "id", "unique.hostname": "hostname", "unique.mac": "interfaces/public/0/mac",
      "unique.private-ipv4": "interfaces/private/0/ipv4/address",
      "unique.private-ipv6": "interfaces/private/0/ipv6/address",
      "unique.public-ipv4": "interfaces/public/0/ipv4/address",
      "unique.public-ipv6": "interfaces/public/0/ipv6/address",
    ])
  }

  static let hcloud = CloudProvider(
    name: "hcloud", selectors: ["location", "label_selector", "address_type"], settings: ["api_token": "HCLOUD_TOKEN"],
    required: [["label_selector"]], choices: ["address_type": ["private_v4", "public_v4", "public_v6"]],
    firmware: [("sys_vendor", "Hetzner")]
  ) { query, access throws(CloudFailure) in
    let url =
      "https://api.hetzner.cloud/v1/servers?"
      + form(["label_selector": query["label_selector"], "status": "running", "per_page": "50"])
    let pages = try access.pages(url, headers: query.authorization()) { page, next in
      page.first("meta.pagination.next_page").map { _ in url + "&page=\(next)" }
    }
    let machines = pages.flatMap { $0.all("servers") }.filter {
      [nil, $0.first("location.name"), $0.first("datacenter.location.name")].contains(query["location"])
    }
    let path = ["public_v4": "public_net.ipv4.ip", "public_v6": "public_net.ipv6.ip"][query.addressType]
    // A machine has a whole IPv6 network, and is set up with its first address.
    return (machines.count, machines.compactMap { $0.first(path ?? "private_net.ip")?.replacing("::/64", with: "::1") })
  } describe: { access throws(CloudFailure) in
    try MetadataEndpoint(access: access, url: CloudAccess.metadataURL + "/hetzner/v1/metadata/").values([
      "region": "region", "availability-zone": "availability-zone", "unique.hostname": "hostname",
      "unique.instance-id": "instance-id", "unique.public-ipv4": "public-ipv4",
    ])
  }

  static let linode = CloudProvider(
    name: "linode", selectors: ["region", "tag_name", "address_type"], settings: ["api_token": "LINODE_TOKEN"],
    required: [["tag_name"], ["region"]], choices: ["address_type": ["private_v4", "public_v4", "public_v6"]],
    firmware: [("sys_vendor", "Linode"), ("sys_vendor", "Akamai")]
  ) { query, access throws(CloudFailure) in
    let url = "https://api.linode.com/v4/linode/instances"
    let headers = try query.authorization()
    let terms = [("region", query["region"]), ("tags", query["tag_name"])].compactMap { name, value in
      value.map { JSONObject.Member(name: name, value: .string($0)) }
    }
    let filter = "X-Filter: " + JSONValue.object(JSONObject(members: terms)).text().trimmed()
    let pages = try access.pages(url, headers: headers + [filter]) { page, next in
      next <= page["pages"]?.integer ?? 0 ? url + "?page=\(next)" : nil
    }
    let machines = pages.flatMap { $0.all("data") }.filter { $0.first("status") != "offline" }
    let kinds = ["public_v4": ["ipv4.public"], "public_v6": ["ipv6.slaac"]][query.addressType]
    var addresses: [String] = []
    for id in machines.compactMap({ $0["id"]?.integer }) {
      let all = try access.json(CloudRequest(url: "\(url)/\(id)/ips", headers: headers))
      addresses += (kinds ?? ["ipv4.private", "ipv4.vpc"]).flatMap { all.texts($0 + ".address") }.prefix(1)
    }
    return (machines.count, addresses)
  } describe: { access throws(CloudFailure) in
    let url = CloudAccess.metadataURL + "/v1/"
    let token = try access.text(
      CloudRequest(
        method: "PUT", url: url + "token", headers: ["Metadata-Token-Expiry-Seconds: 300"], form: "", isMetadata: true))
    let headers = ["Metadata-Token: " + token, "Accept: application/json"]
    let machine = try MetadataEndpoint(access: access, url: url, headers: headers).document("instance")
    return ["region": "region", "type": "type", "unique.id": "id", "unique.label": "label"].compactMapValues(
      machine.first)
  }
}
