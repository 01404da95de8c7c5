import Testing

@testable import SetUp

@Suite struct OutsideHostTests {
  @Test func `a rehearsal names the hosts of URLs and of keys for hosts`() {
    let texts = ["SMTP_HOST=mail.example.com:587", "a\nserver: \"10.0.0.7\"", "curl https://hooks.example.org/a@b.c"]
    #expect(OutsideHosts.named(in: texts) == ["10.0.0.7", "hooks.example.org", "mail.example.com"])
  }

  @Test func `it names neither the cluster's own services nor a secret`() {
    let texts = [
      "DB_HOST=db", "URL=redis://cache.service.nomad:6379", "BIND_ADDR=0.0.0.0", "TOKEN=top.secret",
      "DSN=postgres://first.name:top/sec.ret@db.example.com/shop",
    ]
    #expect(OutsideHosts.named(in: texts) == ["db.example.com"])
  }
}
