import JSON
import Testing

@testable import Configuration

@Suite struct AlertSettingTests {
  private let words = ["--server", "--data-dir=/d"]

  @Test(arguments: [#"webhook = "https://hush.example/hush" authorization = "hush""#, #"command = ["a", "hush"]"#])
  func `the agent does not show its receiver`(keys: String) throws {
    let text = JSONValue.object(try accepted("server { alerts { \(keys) } }", words).answer).text()
    #expect(!text.contains("hush") && text.contains("ResolveDelay"))
  }

  @Test(arguments: [
    (#"webhook = "ntfy.sh/hush""#, "must begin with https://"), (#"webhook = "https://a/ hush""#, "no spaces"),
    (#"webhook = "https://hush" command = ["a"]"#, "a webhook and a command"),
    (#"authorization = "hush""#, "is for a webhook"), (#"format = "teams""#, #""slack" or "discord""#),
    (#"webhook = "https://a" authorization = "hush\nHost: b""#, "a single line"), (#"delay = "1ms""#, "at least 1s"),
  ])
  func `a refusal says why, and quotes no secret`(keys: String, reason: String) throws {
    let text = try #require(refusal("server { alerts { \(keys) } }", words))
    #expect(text.contains(reason) && !text.contains("hush"), "\(text)")
  }
}
