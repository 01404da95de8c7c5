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
      parsing: Array(#"{"Images":[{"Name":"app:1","Current":true,"Blobs":[{"Digest":"\#(digest)"}]}]}"#.utf8))
    #expect(folder.deploy("-detach") == 0, "\(folder.agent.errors)")
    #expect(folder.sent.contains("app:1@sha256:" + digest))
    #expect(try String(contentsOfFile: folder.root + "/tags", encoding: .utf8).isEmpty)
  }
}
