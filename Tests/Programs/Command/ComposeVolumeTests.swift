import HTTP
import Testing

@testable import nomad

/// A first deploy asks wherever Compose would give a service other data. A script stands in for Docker.
@Suite struct ComposeVolumeTests {
  private func folder(mount: String = "files:/data", declared: String = "{}") throws -> DeployedFolder {
    let folder = try DeployedFolder([
      "shop/compose.yaml": "services: {web: {image: a, volumes: ['\(mount)']}}\nvolumes: {files: \(declared)}",
      "shop_files/row": "1", "named/row": "1",
    ])
    let script = """
      #!/bin/sh
      case "$1 $2" in
        "volume ls") printf '%s\\n' shop_files named empty ;;
        "volume inspect") mkdir -p \(folder.root)/$5; echo "local 0 \(folder.root)/$5" ;;
        "ps -q") cat \(folder.root)/containers 2>/dev/null || true ;;
      esac
      """
    try folder.write(Array(script.utf8), to: "bin/docker", mode: 0o755)
    try folder.write(Array("#!/bin/sh\n".utf8), to: "bin/podman", mode: 0o755)
    folder.agent.variables["PATH"] = folder.root + "/bin:/usr/bin:/bin"
    return folder
  }

  @Test(
    arguments: [("{}", "shop_files"), ("{name: named}", "named"), ("{name: empty}", nil), ("{name: other}", nil)]
      as [(String, String?)])
  func `only a volume of Docker that has data is asked about`(declared: String, name: String?) throws {
    let folder = try folder(declared: declared)
    guard let name else {
      #expect(folder.deploy("-dry-run") == 0 && !folder.agent.output.contains(/Loss|Note/))
      return
    }
    #expect(folder.deploy() == 1 && folder.agent.writes.allSatisfy { $0.target == "/v1/images/resolve" })
    #expect(folder.agent.errors.contains("-copy \(name) ") && folder.agent.errors.contains("-lose \(name)"))
    #expect(folder.deploy("-dry-run -copy \(name)") == 0 && !folder.agent.output.contains("Loss"))
    try folder.write(Array("4f2a\n".utf8), to: "containers")
    #expect(folder.deploy("-dry-run -copy \(name)") == 1 && folder.agent.errors.contains("compose stop"))
  }

  @Test(arguments: [true, false]) func `an existing volume is asked about only if its copy was interrupted`(
    wasInterrupted: Bool
  ) throws {
    let folder = try folder()
    folder.agent.answers["/v1/volumes?type=host"] = [["ID": "1", "Name": "default--shop-files"]]
    let item = wasInterrupted ? ApplicationRecord.copyingItem : "volumes"
    folder.agent.answers["/v1/var/nomadd-deploy/shop"] = [
      "Items": JSONValue(textsByName: [item: "default--shop-files"])
    ]
    #expect(folder.deploy("-dry-run") == 0 && folder.agent.output.contains("-lose shop_files") == wasInterrupted)
  }

  /// The second record is one of 0.3.0.
  @Test(arguments: [
    ("uploads", ["compose:default--blog-files": "uploads"]),
    ("blog_files", ["volumes": "default--blog-files", "source:files": "files"]),
  ])
  func `two projects that name one volume share it, or ask`(name: String, record: [String: String]) throws {
    let request: JSONValue = ["Type": "host", "Source": "default--blog-files"]
    let answers: [String: JSONValue] = [
      "/v1/volumes?type=host": [["ID": "1", "Name": "default--blog-files", "Application": "blog"]],
      "/v1/vars?prefix=nomadd-deploy/": [["Path": "nomadd-deploy/blog"]], "/v1/jobs": [["ID": "blog"]],
      "/v1/var/nomadd-deploy/blog": ["Items": JSONValue(textsByName: record)],
      "/v1/job/blog": ["ID": "blog", "TaskGroups": [["Volumes": ["files": request]]]],
    ]
    let reader = try folder(mount: "files:/data:ro", declared: "{name: \(name)}")
    let writer = try folder(declared: "{name: \(name)}")
    (reader.agent.answers, writer.agent.answers) = (answers, answers)
    #expect(reader.deploy() == 1 && reader.agent.errors.contains("-share \(name) "), "\(reader.agent.errors)")
    #expect(reader.deploy("-dry-run -share \(name)") == 0 && !reader.agent.output.contains(/Loss|shop-files/))
    #expect(reader.sent.contains(#""Source":"default--blog-files""#))
    #expect(writer.deploy("-dry-run -share \(name)") == 1 && writer.agent.errors.contains(":ro"))
  }
}
