import Testing

@testable import Ingress

@Suite struct TagSectionTests {
  @Test(arguments: [("x-request_id2", true), ("two words", false)])
  func `the name of a header is one plain word`(header: String, isAllowed: Bool) {
    #expect((TagSection.middlewares.type(of: "headers.customrequestheaders." + header) != nil) == isAllowed)
    #expect((TagSection.services.type(of: "loadbalancer.healthcheck.headers." + header) != nil) == isAllowed)
  }

  @Test(arguments: [("main", true), ("sans", true), ("sans[1]", true), ("other", false)])
  func `a domain has only its known options`(option: String, isAllowed: Bool) {
    #expect((TagSection.routers.type(of: "tls.domains[0]." + option) != nil) == isAllowed)
  }
}
