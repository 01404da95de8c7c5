import Testing

@testable import Runner

@Suite struct ImageOwnersTests {
  @Test func `an image that needed a login belongs to those who have pulled it`() {
    var owners = ImageOwners(lines: [])
    let changes = [
      owners.record("open", for: "shop", withLogin: false), owners.record("a", for: "shop", withLogin: true),
    ]
    #expect(changes == [false, true])
    owners = ImageOwners(lines: owners.lines.map { $0.joined(separator: " ") })
    #expect(owners.needsPull(of: "a", for: "acme"))
    #expect(!owners.needsPull(of: "a", for: "shop") && !owners.needsPull(of: "open", for: "acme"))
    _ = owners.record("a", for: "acme", withLogin: false)
    #expect(!owners.needsPull(of: "a", for: "acme") && owners.needsPull(of: "a", for: "third"))
  }

  @Test func `an image is not found by its ID, nor by another tag if it was pushed or built`() {
    let id = "sha256:ab12"
    #expect(["ab", "sha256:a", id].allSatisfy { ImageOwners.isID($0, of: id) } && !ImageOwners.isID("ab:1", of: id))
    let tags = ["shop-web:1", "nomadd.invalid/local/build:0"]
    #expect(ImageOwners.isPrivate(id: id, tags: tags, digests: []))
    #expect(ImageOwners.isPrivate(id: id, tags: tags, digests: ["shop-web@" + id]))
    // Pushing a copy of a public image takes it from nobody.
    #expect(!ImageOwners.isPrivate(id: id, tags: tags, digests: ["busybox@sha256:cd34"]))
    #expect(!ImageOwners.isPrivate(id: id, tags: ["busybox:1"], digests: []))
  }

  @Test func `a copy takes an image from nobody`() {
    let tags = ["redis:1", "nomadd.invalid/local:ab12"]
    #expect(!ImageOwners.isPrivate(id: "sha256:ab12", tags: tags, digests: []))
    #expect(!ImageOwners.hasSeveralSources(names: tags + ["docker.io/library/redis@sha256:cd34"]))
    #expect(ImageOwners.hasSeveralSources(names: tags + ["example.com/copy:1"]))
  }
}
