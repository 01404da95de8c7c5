import Base
import JSON

extension CloudProvider {
  static let azure = CloudProvider(
    name: "azure", selectors: ["tag_name", "tag_value", "resource_group", "vm_scale_set"],
    settings: [
      "subscription_id": "ARM_SUBSCRIPTION_ID", "tenant_id": "ARM_TENANT_ID", "client_id": "ARM_CLIENT_ID",
      "secret_access_key": "ARM_CLIENT_SECRET",
    ],
    required: [["tag_name", "tag_value"], ["resource_group", "vm_scale_set"]],
    // The vendor's name would match every machine on Hyper-V.
    firmware: [("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77")], list: Azure.list, describe: Azure.describe)
}

private enum Azure {
  private static let api = "https://management.azure.com/"

  static func list(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> CloudProvider.Machines {
    let subscription = try access.inPlace(of: "subscription_id") {
      try query["subscription_id"] ?? access.text(metadata(access)["compute/subscriptionId"])
    }
    var url = api + "subscriptions/" + subscription.percentEncoded()
    if let group = query["resource_group"] { url += "/resourceGroups/" + group.percentEncoded() }
    let headers: [String] = bearer(try token(query, access))
    var interfaces: [JSONValue] = try interfaces(ofScaleSet: query["vm_scale_set"]) { path throws(CloudFailure) in
      try access.pages(url + "/providers/" + path, headers: headers) { page, _ in page.first("nextLink") }
        .flatMap { $0.all("value") }
    }
    if let tag = query["tag_name"] {
      interfaces.removeAll { $0["tags"]?.object?.member(ignoringCase: tag)?.string != query["tag_value"] ?? "" }
      if interfaces.isEmpty {
        throw CloudFailure("no network interface has that tag; the tags of machines do not count")
      }
    }
    return (
      interfaces.count, interfaces.flatMap { $0.texts("properties.ipConfigurations.properties.privateIPAddress") }
    )
  }

  /// Only a scale set in the mode Uniform lists its interfaces. In the mode Flexible, which is the default, its
  /// machines and their interfaces are ordinary ones of the resource group.
  private static func interfaces(ofScaleSet name: String?, list: (String) throws(CloudFailure) -> [JSONValue])
    throws(CloudFailure) -> [JSONValue]
  {
    let suffix: String = "/networkInterfaces?api-version=2015-06-15"
    guard let name else { return try list("Microsoft.Network" + suffix) }
    var refusal: CloudFailure?
    do {
      let own: [JSONValue] = try list("microsoft.Compute/virtualMachineScaleSets/" + name.percentEncoded() + suffix)
      if !own.isEmpty { return own }
    } catch {
      guard error.status == 400 || error.status == 404 else { throw error }
      refusal = error
    }
    let machines: [JSONValue] = try list("Microsoft.Compute/virtualMachines?api-version=2024-07-01").filter {
      $0.first("properties.virtualMachineScaleSet.id")?.lowercased().hasSuffix("/" + name.lowercased()) == true
    }
    if machines.isEmpty, let refusal { throw refusal }
    let ids: [String] = machines.flatMap { $0.texts("properties.networkProfile.networkInterfaces.id") }.map {
      $0.lowercased()
    }
    return ids.isEmpty
      ? [] : try list("Microsoft.Network" + suffix).filter { ids.contains($0.first("id")?.lowercased() ?? "") }
  }

  /// An access token of a service principal, or else of the machine's managed identity.
  private static func token(_ query: CloudQuery, _ access: CloudAccess) throws(CloudFailure) -> String {
    guard let tenant = query["tenant_id"], let client = query["client_id"], let secret = query["secret_access_key"]
    else {
      let url =
        CloudAccess.metadataURL + "/metadata/identity/oauth2/token?"
        + form(["api-version": "2018-02-01", "resource": api, "client_id": query["client_id"]])
      return try access.inPlace(of: "tenant_id, client_id and secret_access_key") {
        try access.field("access_token", of: CloudRequest(url: url, headers: ["Metadata: true"], isMetadata: true))
      }
    }
    let body = form(["grant_type": "client_credentials", "client_id": client, "client_secret": secret, "resource": api])
    let url = "https://login.microsoftonline.com/\(tenant.percentEncoded())/oauth2/token"
    return try access.field("access_token", of: CloudRequest(method: "POST", url: url, form: body))
  }

  private static func metadata(_ access: CloudAccess, format: String = "text") -> MetadataEndpoint {
    MetadataEndpoint(
      access: access, url: CloudAccess.metadataURL + "/metadata/instance/", headers: ["Metadata: true"],
      query: "?api-version=2019-06-04&format=" + format)
  }

  /// Reads two whole documents, because the service allows five requests a second.
  static func describe(_ access: CloudAccess) throws(CloudFailure) -> [String: String] {
    let metadata = metadata(access, format: "json")
    let machine = try metadata.document("compute")
    let interface = try metadata.document("network/interface/0")
    var values = [
      "location": "location", "resource-group": "resourceGroupName", "scale-set": "vmScaleSetName", "vm-size": "vmSize",
      "zone": "zone", "unique.id": "vmId", "unique.name": "name",
    ].compactMapValues(machine.first)
    values["unique.mac"] = interface.first("macAddress")
    for family in ["ipv4", "ipv6"] {
      values["unique.local-" + family] = interface.first(family + ".ipAddress.privateIpAddress")
      values["unique.public-" + family] = interface.first(family + ".ipAddress.publicIpAddress")
    }
    for tag in machine.all("tagsList") {
      if let name = tag.first("name") { values[attribute("tag", named: name)] = tag.first("value") }
    }
    return values
  }
}
