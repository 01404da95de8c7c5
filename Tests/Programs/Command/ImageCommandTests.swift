import Archive
import Base
import Crypto
import HTTP
import Testing
import Workload

@testable import nomad

@Suite struct ImageCommandTests {
  private let digest = 1.digits(64)

  private func archive(layer: [UInt8]?) throws -> Spool {
    let configuration = Array(
      #"{"os":"linux","architecture":"arm64","rootfs":{"diff_ids":["sha256:\#(digest)"]}}"#.utf8)
    let name = try #require(Digest.sha256.of(configuration)).hexadecimal
    var bytes = Tar.file("manifest.json", Array(#"[{"Config":"\#(name)","Layers":["layer"]}]"#.utf8), 0)
    if let layer { bytes += Tar.file("layer", layer, 0) }
    return Spool(bytes + Tar.file(name, configuration, 0) + Tar.end)
  }

  @Test func `a compressed layer is sent as its content, from where the last push ended`() throws {
    let layer = Gzip.compress([[UInt8](repeating: 7, count: ImageChunk.bytesMax + 10)])
    var chunks: [Range<Int>] = []
    try SavedImage(archive(layer: layer), name: "a:1", sizes: [:]).forEachChunk(of: digest, from: 4) {
      chunks.append($0..<$0 + $1.count)
    }
    #expect(chunks == [4..<2_000_004, 2_000_004..<2_000_010])
  }

  @Test func `an archive may lack only the layers that the cluster has`() throws {
    let partial = try archive(layer: nil)
    #expect(try SavedImage(partial, name: "a:1", sizes: [digest: 5]).image.blobs.last?.size == 5)
    let error = #expect(throws: ClientError.self) { try SavedImage(partial, name: "a:1", sizes: [:]) }
    #expect(error?.text.contains("lacks the layer") == true)
  }

  @Test func `an agent of Nomad is refused by name`() {
    let agent = ScriptedAgent([:])
    agent.respond = { _ in HTTPResponse(status: 404) }
    #expect(agent.run("image push myapp") == 1 && agent.errors.contains("runs Nomad"))
  }
}
