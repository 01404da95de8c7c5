import Archive
import Base
import Crypto
import Foundation
import HTTP
import Testing

@testable import nomad

@Suite struct DeployBuildTests {
  /// Like Docker with the containerd store: the printed ID is new in each build, and only a tag finds the image. And
  /// another build takes the tag of the Compose file at once.
  private static let engine = """
    #!/bin/sh
    cd "$(dirname "$0")/.."
    case $1 in
      build)
        while [ $# -gt 0 ]; do [ "$1" = -t ] && [ "$2" != app:1 ] && echo "$2" >>tags; shift; done
        printf 'sha256:%064d\\n' $$ ;;
      image) printf 'sha256:%064d\\n' $$ ;;
      save) grep -qxF "$2" tags && cat image.tar ;;
      rmi) grep -qxF "$2" tags && : >tags ;;
    esac
    """

  @Test func `a build is found by a tag of its own, whatever ID the engine prints`() throws {
    let folder = try DeployedFolder([
      "shop/compose.yaml": "services: {web: {build: ., image: 'app:1', restart: always}}", "tags": "",
    ])
    let configuration = Array(
      #"{"os":"linux","architecture":"amd64","rootfs":{"diff_ids":["sha256:\#(1.digits(64))"]}}"#.utf8)
    let digest = try #require(Digest.sha256.of(configuration)).hexadecimal
    var archive = Tar.file("manifest.json", Array(#"[{"Config":"\#(digest)","Layers":["layer"]}]"#.utf8), 0)
    archive += Tar.file("layer", [7], 0) + Tar.file(digest, configuration, 0) + Tar.end
    try folder.write(archive, to: "image.tar")
    try folder.write(Array(Self.engine.utf8), to: "bin/docker", mode: 0o755)
    folder.agent.variables["PATH"] = folder.root + "/bin:/usr/bin:/bin"
    folder.agent.answers["/v1/images"] = try JSONValue(
      parsing: Array(#"{"Images":[{"Name":"shop-web:1","Current":true,"Blobs":[{"Digest":"\#(digest)"}]}]}"#.utf8))
    #expect(folder.deploy("-detach") == 0, "\(folder.agent.errors)")
    #expect(folder.sent.contains("shop-web:1@sha256:" + digest))
    #expect(try String(contentsOfFile: folder.root + "/tags", encoding: .utf8).isEmpty)
  }

  /// An engine on amd64 that notes its builds. As Docker 28's manual says of the containerd store, a base image's layer
  /// stays in zstd unless the build has `force-compression`.
  private func deploy(to hosts: JSONValue, keys: String = "") throws -> (builds: [String], errors: String) {
    let folder = try DeployedFolder([
      "shop/compose.yaml": "services: {web: {build: ., image: 'app:1', restart: always, \(keys)}}", "builds": "",
    ])
    let configuration = Array(
      #"{"os":"linux","architecture":"amd64","rootfs":{"diff_ids":["sha256:\#(1.digits(64))"]}}"#.utf8)
    let digest = try #require(Digest.sha256.of(configuration)).hexadecimal
    for (name, layer) in ["zstd": [0x28, 0xB5, 0x2F, 0xFD], "plain": [7]] as [String: [UInt8]] {
      var archive = Tar.file("manifest.json", Array(#"[{"Config":"\#(digest)","Layers":["layer"]}]"#.utf8), 0)
      archive += Tar.file("layer", layer, 0) + Tar.file(digest, configuration, 0) + Tar.end
      try folder.write(archive, to: name)
    }
    let engine = """
      #!/bin/sh
      cd "$(dirname "$0")/.."
      case $1 in
        version) echo amd64 ;;
        build) echo "$*" >>builds ;;
        save) if grep -q force-compression builds; then cat plain; else cat zstd; fi ;;
      esac
      """
    try folder.write(Array(engine.utf8), to: "bin/docker", mode: 0o755)
    folder.agent.variables["PATH"] = folder.root + "/bin:/usr/bin:/bin"
    folder.agent.answers["/v1/images"] = ["Images": [], "Architectures": hosts]
    folder.deploy("-detach")
    let builds = try String(contentsOfFile: folder.root + "/builds", encoding: .utf8)
    return (builds.split(separator: "\n").map(String.init), folder.agent.errors)
  }

  @Test func `a build gets its platform from the hosts, and one that none has is refused before it`() throws {
    #expect(try deploy(to: ["arm64"]).builds.first?.contains("--platform=linux/arm64") == true)
    #expect(try deploy(to: ["amd64", "arm64"]).builds.first?.contains("--platform") == false)
    #expect(try !deploy(to: ["arm64"], keys: "platform: linux/aarch64").builds.isEmpty)
    let refused = try deploy(to: ["arm64"], keys: "platform: linux/amd64")
    #expect(refused.builds.isEmpty && refused.errors.contains("write linux/arm64"))
  }

  @Test func `a build with a layer in zstd is repeated with gzip`() throws {
    let (builds, errors) = try deploy(to: ["amd64"])
    #expect(builds.map { $0.contains("force-compression") } == [false, true] && !errors.contains("zstd"))
  }
}
