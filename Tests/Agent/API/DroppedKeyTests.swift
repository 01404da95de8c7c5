import HTTP
import Testing

@testable import API

@Suite struct DroppedKeyTests {
  private func refusal(_ line: String) throws -> String? {
    var settings = serverSettings
    settings.hasACLs = true
    guard case .respond(let response) = APIMachine(settings: settings).handle(try request("PUT /v1/" + line)) else {
      return nil
    }
    return response.text
  }

  @Test(arguments: [
    (#"acl/auth-method {"Config":{"BoundAudience":["a"]}}"#, "did you mean BoundAudiences?"),
    (#"acl/auth-method {"BoundIssuer":["a"]}"#, #"unknown key "BoundIssuer""#),
    (#"acl/auth-method {"Config":{"boundissuer":["a"],"BoundIssuer":null}}"#, #"duplicate key "BoundIssuer""#),
    (#"acl/auth-method {"Config":{"ClaimMappings":{"a":"b","a":"c"}}}"#, #"duplicate key "a" in ClaimMappings"#),
    (#"acl/binding-rule {"Selecter":"a"}"#, "Selecter"), (#"acl/token {"TTL":"1h"}"#, "TTL"),
    (#"acl/policy/p {"Name":"p","JobACL":{"Namespace":"a","Job":"j"}}"#, #""Job" in JobACL"#),
    (#"acl/role {"Policies":[{"Name":"a","Namespace":"b"}]}"#, "Namespace"),
    (#"acl/identity/client-introduction-token {"Name":"a"}"#, "Name"),
    (#"volume/host/create {"Volume":{"Constraint":[{}]}}"#, "Constraint"),
    (#"namespace/n {"capabilities":{"DisabledTaskDrivers":["a"]},"Capabilities":{}}"#, "duplicate key"),
  ])
  func `a key of a request that would be dropped is refused by name`(line: String, expected: String) throws {
    #expect(try refusal(line)?.contains(expected) == true)
  }

  @Test(arguments: [
    #"acl/token {"type":"client","Hash":"AA==","A":null,"B":false,"C":0,"D":"","E":[],"F":{}}"#,
    #"acl/auth-method {"Config":{"ClaimMappings":{"any":"name"}}}"#,
    #"acl/policy/p {"Name":"p","RulesJSON":{"Raw":"a"}}"#,
    #"volume/host/create {"Volume":{"Name":"a","Allocations":[{"Later":1}]},"PolicyOverride":true}"#,
  ])
  func `what Nomad's clients send is accepted`(line: String) throws {
    #expect(try refusal(line) == nil)
  }
}
