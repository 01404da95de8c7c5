import Base
import Testing

@testable import Cloud

/// A cloud that answers from a function, and remembers what it was asked.
private final class FakeCloud {
  var variables: [String: String] = [:]
  var files: [String: String] = [:]
  private(set) var requests: [CloudRequest] = []
  private let answer: (CloudRequest) -> (Int, String)?

  init(_ answer: @escaping (CloudRequest) -> (Int, String)?) { self.answer = answer }

  var access: CloudAccess {
    CloudAccess(
      variable: { self.variables[$0] ?? "" }, file: { self.files[$0] ?? "" }, now: WallTime(unixNanoseconds: 0)
    ) {
      request throws(CloudFailure) in
      self.requests.append(request)
      guard let (status, body) = self.answer(request) else { throw CloudFailure("no route") }
      return (status, Array(body.utf8))
    }
  }

  /// The addresses, or the failure.
  func ask(_ provider: CloudProvider, _ more: [String: String] = [:]) -> String {
    let usual = [
      "tag_key": "k", "tag_name": "k", "tag_value": "v", "label_selector": "k", "region": "r", "api_token": "hush",
      "access_key_id": "id", "secret_access_key": "hush", "subscription_id": "s", "project_name": "p",
    ]
    do { return "\(try CloudQuery(provider, options: usual.merging(more) { $1 }).addresses(access))" } catch {
      return error.description
    }
  }
}

private func instances(next: String = "") -> String {
  """
  <DescribeInstancesResponse><instancesSet><item><instanceId>i</instanceId><privateIpAddress>10.0.0.1</privateIpAddress>
  <ipAddress>192.0.2.1</ipAddress></item></instancesSet><nextToken>\(next)</nextToken></DescribeInstancesResponse>
  """
}

@Suite struct CloudQueryTests {
  @Test func `the type chooses the address, and a machine without one is told from no machine`() {
    let cloud = FakeCloud { _ in (200, instances()) }
    #expect(cloud.ask(.aws) == "[10.0.0.1]")
    #expect(cloud.ask(.aws, ["addr_type": "public_v4"]) == "[192.0.2.1]")
    #expect(cloud.ask(.aws, ["addr_type": "public_v6"]).contains("match (1), none has a public_v6 address"))
    #expect(cloud.ask(.aws, ["service": "ecs"]).contains("exec="))
  }

  @Test func `keys come whole from the first source that has them`() {
    let cloud = FakeCloud { _ in (200, instances()) }
    func keyID(_ options: [String: String]) -> String? {
      _ = cloud.ask(.aws, options)
      return cloud.requests.last?.signing?.keyID
    }
    cloud.variables = ["AWS_ACCESS_KEY_ID": "variable", "AWS_SECRET_ACCESS_KEY": "s", "AWS_SESSION_TOKEN": "t"]
    #expect(keyID([:]) == "id" && cloud.requests.last?.headers == [])
    #expect(keyID(["access_key_id": ""]) == "variable" && cloud.requests.last?.headers == ["X-Amz-Security-Token: t"])
    cloud.variables = ["HOME": "/h"]
    cloud.files["/h/.aws/credentials"] =
      "[default]\naws_access_key_id = file\naws_secret_access_key = s\n[other]\naws_access_key_id = other"
    #expect(keyID(["access_key_id": ""]) == "file" && !cloud.requests.contains(where: \.isMetadata))
  }

  @Test func `the second name of EC2 is tried if the first cannot be reached`() {
    #expect(FakeCloud { $0.host == "ec2.r.amazonaws.com" ? (200, instances()) : nil }.ask(.aws) == "[10.0.0.1]")
  }

  @Test func `a list that is cut off, endless or short of a page is no list`() {
    for count in 0..<instances().count {
      #expect(FakeCloud { _ in (200, String(instances().prefix(count))) }.ask(.aws).contains("not a list"))
    }
    #expect(FakeCloud { _ in (200, instances(next: "n")) }.ask(.aws).contains("more than 100 pages"))
    let failing = FakeCloud { $0.form?.contains("NextToken") == true ? (503, "") : (200, instances(next: "n")) }
    #expect(failing.ask(.aws).contains("status 503"))
  }

  @Test func `a token does not follow a link to another host`() {
    let cloud = FakeCloud { _ in (200, #"{"access_token":"t","nextLink":"https://management.azure.com.example/"}"#) }
    #expect(cloud.ask(.azure).contains("another host") && cloud.requests.count == 2)
  }

  @Test(arguments: CloudProvider.all.indices)
  func `nonsense is a failure that quotes nothing`(number: Int) {
    for answer in [(403, "hush"), (200, "hush"), (200, "[[1]]"), (302, ""), (200, #"{"access_token":"hush\nX: y"}"#)] {
      let cloud = FakeCloud { _ in answer }
      let text = cloud.ask(.all[number])
      #expect(!text.hasPrefix("[") && !text.contains("hush"))
      #expect(!cloud.requests.flatMap(\.headers).joined().contains("\n"))
    }
  }

  @Test func `a long search asks twice a minute, and a failure keeps the addresses`() {
    var answer = CloudAnswer()
    answer.record(.success([.loopback]), at: .start)
    var now = Instant.start
    var count = 0
    while now < .start + .hours(1) {
      now = now + .milliseconds(500)
      if answer.isFresh(at: now) { continue }
      answer.record(.failure(CloudFailure("down")), at: now)
      count += 1
    }
    #expect((120...140).contains(count) && answer.addresses == [.loopback] && answer.failure != nil)
    answer.record(.success([.any4]), at: now + .hours(1))
    #expect(answer.failure == nil && !answer.isFresh(at: now + .hours(1) + .seconds(1)))
  }

  /// The domains are those of `partitions.json` in botocore 1.45.12.
  @Test(arguments: ["eusc-de-east-1.amazonaws.eu", "cn-north-1.amazonaws.com.cn", "us-isob-east-1.sc2s.sgov.gov"])
  func `a region of another partition is asked in its own domain`(host: String) {
    let cloud = FakeCloud { $0.url == "https://ec2.\(host)/" ? (200, instances()) : nil }
    #expect(cloud.ask(.aws, ["region": String(host.prefix { $0 != "." })]) == "[10.0.0.1]")
  }

  /// The states are those of `Instance.Types.Status` in Google's reference of Compute Engine v1 (3.18.0).
  @Test(arguments: ["DEPROVISIONING", "STOPPED", "SUSPENDING", "RUNNING"])
  func `a halted machine of Compute Engine is left out`(status: String) {
    let machine = #"{"status":"\#(status)","tags":{"items":["v"]},"networkInterfaces":[{"networkIP":"10.0.0.1"}]}"#
    let cloud = FakeCloud { _ in (200, #"{"access_token":"t","items":{"zone":{"instances":[\#(machine)]}}}"#) }
    #expect((cloud.ask(.gce) == "[10.0.0.1]") == (status == "RUNNING"))
  }

  /// Azure's page on orchestration modes sends those who use Flexible to the API of machines (version 2024-07-01).
  /// Pull request 22439 of terraform-provider-azurerm shows the 404.
  @Test func `a scale set in the mode Flexible is found by its machines`() throws {
    func machine(_ set: String, _ card: String) -> String {
      #"{"properties":{"virtualMachineScaleSet":{"id":"/x/\#(set)"},"#
        + #""networkProfile":{"networkInterfaces":[{"id":"/G/\#(card)"}]}}}"#
    }
    func card(_ name: String, _ address: String) -> String {
      #"{"id":"/g/\#(name)","properties":{"ipConfigurations":[{"properties":{"privateIPAddress":"\#(address)"}}]}}"#
    }
    let cloud = FakeCloud { request in
      if request.isMetadata { return (200, #"{"access_token":"t"}"#) }
      if request.url.contains("/virtualMachineScaleSets/") { return (404, "{}") }
      let list =
        request.url.contains("/virtualMachines?")
        ? [machine("Servers", "a"), machine("others", "b")] : [card("a", "10.0.0.1"), card("b", "10.0.0.2")]
      return (200, #"{"value":[\#(list.joined(separator: ","))]}"#)
    }
    func addresses(of set: String) throws -> String {
      let options = ["subscription_id": "s", "resource_group": "g", "vm_scale_set": set]
      return "\(try CloudQuery(.azure, options: options).addresses(cloud.access))"
    }
    #expect(try addresses(of: "servers") == "[10.0.0.1]")
    #expect(throws: CloudFailure.self) { try addresses(of: "missing") }
  }
}
