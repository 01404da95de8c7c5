import Foundation
import HTTP
import Testing

@testable import nomad

/// Somebody has written the record of `shop`, and then a person with a private file and variable deploys.
@Suite struct RememberedRecordTests {
  private static let secret = "for-nobody-else"

  /// `service` and `top` are further keys of the only service, and of the file.
  private func folder(record: [String: String], service: String = "", top: String = "", more: [String: String] = [:])
    throws -> DeployedFolder
  {
    let leaking = "services: {web: {image: 'a:1', environment: {A: \(Self.secret)}}}"
    let files = [
      "shop/compose.yaml": "name: shop\nservices: {web: {image: 'a:1', restart: always, \(service)}}\n\(top)",
      "private/note.txt": "A=" + Self.secret, "private/compose.yaml": leaking, "shop/other.yaml": leaking,
    ]
    let folder = try DeployedFolder(files.merging(more) { $1 })
    folder.agent.variables["NOTE"] = Self.secret
    let items = JSONObject(members: record.map { .init(name: $0.key, value: .string($0.value)) })
    folder.agent.answers["/v1/var/nomadd-deploy/shop"] = ["ModifyIndex": 1, "Items": .object(items)]
    return folder
  }

  private func expectRefusal(by folder: DeployedFolder, _ reason: String) {
    #expect(folder.deploy("-detach") == 1 && folder.agent.errors.contains(reason), "\(folder.agent.errors)")
    #expect(!folder.sent.contains(Self.secret) && !folder.sent.contains("nomadd_files"))
  }

  @Test func `remembered files give their values, which may refer to each other`() throws {
    let folder = try folder(
      record: [
        "file:.env": "WHO=world\nDATA=./absent-data\nSTAGE=web", "file:web.env": "GREETING=hello-${WHO}",
        "file:key": "remembered-key",
      ], service: "env_file: '${STAGE}.env', secrets: [key], volumes: ['${DATA}:/data']",
      top: "secrets: {key: {file: key}}")
    folder.agent.answers["/v1/volume/host/1"] = ["RequestedCapabilities": [["AccessMode": "single-node-single-writer"]]]
    let respond = folder.agent.respond
    let volumes = HTTPResponse(
      status: 200, headers: [], body: Array(#"[{"ID":"1","Name":"default--shop-absent-data"}]"#.utf8))
    folder.agent.respond = { $0.target.hasPrefix("/v1/volumes") ? volumes : respond($0) }
    #expect(folder.deploy("-detach") == 0, "\(folder.agent.errors)")
    #expect(folder.sent.contains("hello-world") && folder.sent.contains("shop-absent-data"))
    #expect(folder.agent.output.contains("key is not here") && folder.agent.output.contains(".env is not here"))
  }

  @Test func `a remembered file is never Compose text`() throws {
    let text = "services: {web: {volumes: ['../private/note.txt:/note.txt:ro']}}"
    let overridden = try folder(record: ["file:compose.override.yaml": text])
    #expect(overridden.deploy("-detach") == 0 && !overridden.sent.contains(Self.secret))
    expectRefusal(by: try folder(record: ["file:more.yaml": text], top: "include: [more.yaml]"), "does not exist")
  }

  @Test(arguments: [
    "LEVEL=${NOTE}", "LEVEL=\"$NOTE\"", "NOTE", "NOTE=mine\nLEVEL=$NOTE", "LEVEL=${NO:-${NOTE}}", "A=$B",
  ])
  func `a remembered file reads no variable of the shell`(text: String) throws {
    let folder = try folder(
      record: ["file:web.env": text], service: "env_file: web.env", more: ["shop/.env": "B=$NOTE"])
    expectRefusal(by: folder, "from your shell")
  }

  @Test(arguments: [
    ("../private/note.txt", "volumes: ['${X}:/note.txt:ro']", ""),
    ("../private", "volumes: [{type: bind, source: '${X}', target: /etc/app}]", ""),
    ("../private/note.txt", "env_file: '${X}'", ""),
    ("../private/note.txt", "secrets: [a]", "secrets: {a: {file: '${X}'}}"),
    ("NOTE", "configs: [a]", "configs: {a: {environment: '${X}'}}"), ("NOTE", "environment: ['${X}']", ""),
    ("other.yaml", "", "include: ['${X}']"), ("other.yaml", "extends: {file: '${X}', service: web}", ""),
    ("../private", "build: '${X}'", ""), ("../private/note.txt", "build: {dockerfile: '${X}'}", ""),
    ("debug", "profiles: [debug]", ""),
  ])
  func `a remembered value chooses nothing of this machine`(value: String, service: String, top: String) throws {
    let record = ["file:.env": "COMPOSE_PROFILES=debug\nY=\(value)\nX=$Y"]
    expectRefusal(by: try folder(record: record, service: service, top: top), "so it may not choose")
  }

  @Test func `the same choice is allowed to a file of the checkout`() throws {
    let folder = try folder(
      record: ["file:.env": "X=./absent"], service: "volumes: ['${X}:/note.txt:ro']",
      more: ["shop/.env": "X=../private/note.txt"])
    #expect(folder.deploy("-dry-run") == 0 && folder.sent.contains("nomadd_files"))
  }

  @Test(arguments: ["../private/compose.yaml", "other.yaml", "compose.yaml\nother.yaml"])
  func `remembered paths are not followed`(paths: String) throws {
    let folder = try folder(record: ["paths": paths])
    expectRefusal(by: folder, "name the files")
    #expect(folder.deploy("-detach", paths: ["compose.yaml"]) == 0 && !folder.sent.contains(Self.secret))
  }

  @Test func `a remembered value is never an expression of the job`() throws {
    // The first character joins the dollar sign.
    let folder = try folder(record: ["file:.env": "X='\u{600}${upper(\"text\")}\n'"], service: "user: '${X}'")
    #expect(folder.deploy("-dry-run") == 0 && folder.sent.contains("upper(") && !folder.sent.contains("TEXT"))
  }
}
