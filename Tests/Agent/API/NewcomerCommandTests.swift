import Foundation
import HTTP
import Testing

@testable import nomad

/// What the command tells somebody who has made a mistake.
@Suite struct NewcomerCommandTests {
  @Test(arguments: [
    ("jbo status", 127, #"Unknown command "nomad jbo"; did you mean "nomad job"?"#),
    ("job stauts", 1, #"Unknown command "nomad job stauts"; did you mean "nomad job status"?"#),
    ("job list", 1, #"did you mean "nomad job status"?"#), ("frobnicate", 127, #"Unknown command "nomad frobnicate"."#),
    ("revert shop", 127, #"did you mean "nomad rollback shop"?"#), ("up", 127, #"did you mean "nomad deploy"?"#),
    ("reboot", 127, #"did you mean "nomad node reboot"?"#), ("job rm shop", 1, #"did you mean "nomad job remove"?"#),
    ("var delete x", 1, #"did you mean "nomad var purge"?"#), ("join x", 1, "Run 'nomadd join'."),
    ("queue status", 1, #""nomad queue" is not available"#),
    ("volume snapshot", 1, #""nomad volume snapshot" is not available"#),
    ("status", 1, "Hint: No agent listens on 127.0.0.1:4646. Start one ('nomadd init --client'"),
    (
      "status -address=http://s1:4647", 1,
      "RPC port, and this command needs HTTP; set NOMAD_ADDR or -address to http://s1:4646"
    ),
    ("status -address=http://s1", 1, "it means 80"), ("status -address=ftp://s1:4646", 1, "speaks HTTP and HTTPS"),
  ])
  func `a mistake is named`(line: String, code: Int32, sentence: String) {
    var bench = CommandBench()
    #expect(bench.run(line) == code)
    #expect(bench.errors.contains(sentence), "\(bench.errors)")
  }

  @Test(arguments: [
    ("localhost:4646", "http://localhost:4646"), ("10.0.0.1:5646", "http://10.0.0.1:5646"), ("s1", "http://s1:4646"),
    ("[::1]", "http://[::1]:4646"), ("http://s1", "http://s1"),
  ])
  func `an address needs no scheme`(typed: String, meant: String) throws { #expect(try Address(typed).text == meant) }

  @Test func `help names a command, and offers only what nomadd has`() {
    var bench = CommandBench()
    #expect(bench.run("help job run") == 0)
    #expect(bench.output.hasPrefix("Usage: nomad job run"))
    #expect(bench.run("-help=all") == 0)
    #expect(
      bench.output.contains("\n    var ") && bench.output.contains("\n    ui ") && bench.output.contains("volume"))
  }

  private static let report =
    #"{"Summary":"There is no quorum.","Explanation":"Start the others.","Servers":[{"ID":"one"}]}"#

  @Test(arguments: ["status", "node status", "status web"])
  func `a missing leader is explained once`(line: String) {
    var bench = CommandBench(["GET /v1/operator/quorum": Self.report])
    for key in ["GET /v1/jobs", "GET /v1/nodes", "PUT /v1/search"] { bench.answers[key] = (500, "No cluster leader") }
    #expect(bench.run(line) == 1)
    #expect(bench.errors.components(separatedBy: "\nHint: There is no quorum. Start the others. ").count == 2)
  }

  @Test func `a client leads to the report of a server, but not to a stranger's`() {
    let members = #"""
      {"ServerRegion":"global","Members":[
      {"Addr":"10.0.0.1","Status":"alive","Tags":{"region":"global","port":"4647","id":"one"}}]}
      """#
    var bench = CommandBench(["GET /v1/agent/members": members, "10.0.0.1:4646 GET /v1/operator/quorum": Self.report])
    bench.answers["GET /v1/jobs"] = (500, "rpc error: No cluster leader")
    bench.answers["GET /v1/operator/quorum"] = (501, "server not enabled")
    #expect(bench.run("status") == 1)
    #expect(bench.errors.contains("Hint: There is no quorum."))
    bench.answers["GET /v1/agent/members"] = (200, members.replacing("one", with: "another"))
    #expect(bench.run("status") == 1)
    #expect(bench.errors.contains("Hint: Run 'nomad operator quorum' on a server"))
  }

  private static let typos = """
    job "j" {
      group "g" {
        shutdown_delay = "1s"
        network {
          port "db" {}
        }
        service {
          name     = "s"
          port     = "bd"
          provider = "nomad"
        }
        task "a" {
          driver = "docker"
          config {
            imge  = "redis"
            ports = ["bd", "db"]
            args  = ["${NOMAD_PORT_bd}", "${NOMAD_PORT_db}"]
            auth { pasword = "x" }
            labels { anything = "goes" }
          }
        }
        task "b" {
          driver = "dokcer"
        }
        task "c" {
          driver = "raw_exec"
          config { args = [] }
        }
      }
    }
    """

  @Test(arguments: ["job validate -", "job run -detach -", "job plan -"])
  func `typos that only a client would notice are warned about`(line: String) {
    let answer = #"{"Warnings":"1 warning:\n\n* the server's own"}"#
    var bench = CommandBench(["PUT /v1/validate/job": answer, "PUT /v1/jobs": answer, "PUT /v1/job/j/plan": answer])
    bench.jobFile = Self.typos
    #expect(bench.run(line) == 0)
    let port = #"names the port "bd", which no network block defines; did you mean "db"?"#
    let wanted = """
      8 warnings:

      * group "g": service "s" \(port)
      * task "a" in group "g": ${NOMAD_PORT_bd} \(port)
      * task "a" in group "g": the driver "docker" has no key "pasword" in config.auth; did you mean "password"?
      * task "a" in group "g": the driver "docker" has no key "imge" in config; did you mean "image"?
      * task "a" in group "g": config.ports \(port)
      * task "b" in group "g" uses the driver "dokcer", which nomadd does not have; did you mean "docker"?
      * task "c" in group "g": the driver "raw_exec" needs "command" in config
      * the server's own
      """
    #expect(bench.output.contains(wanted), "\(bench.output)\(bench.errors)")
  }

  private func withFolder(_ body: (String) throws -> Void) throws {
    let folder = FileManager.default.temporaryDirectory.appending(path: "newcomer-\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    try body(folder.path)
  }

  @Test func `the example job has no warnings, and its name is completed`() throws {
    try withFolder { folder in
      var bench = CommandBench()
      #expect(bench.run("job init \(folder)/web.hcl") == 0)
      #expect(bench.run("job validate \(folder)/web.hcl") == 0)
      #expect(!bench.output.contains("Warnings"), "\(bench.output)")
      bench.variables["COMP_LINE"] = "nomad job run -detach \(folder)/we"
      #expect(bench.run("") == 0)
      #expect(bench.output == "\(folder)/web.hcl\n")
    }
  }

  @Test(arguments: [
    ("job stop -purge a", "jobs"), ("alloc logs a", "allocs"), ("alloc logs -job a", "jobs"),
    ("node drain -enable a", "nodes"), ("var get a", "vars"), ("job status -namespace a", "namespaces"),
  ])
  func `names are completed from the cluster`(line: String, context: String) {
    var bench = CommandBench(["PUT /v1/search": #"{"Matches":{"\#(context)":["ab","a c"]}}"#])
    bench.variables["COMP_LINE"] = "nomad " + line
    #expect(bench.run("") == 0)
    #expect(bench.output == "'a c'\nab\n")
    bench.answers = [:]
    #expect(bench.run("") == 0)
    #expect(bench.output + bench.errors == "")
  }

  @Test func `completion is installed once, and removed again`() throws {
    try withFolder { folder in
      try "alias a=b\n".write(toFile: folder + "/.bashrc", atomically: true, encoding: .utf8)
      var bench = CommandBench()
      bench.variables["HOME"] = folder
      let line = "complete -o default -C nomad nomad\n"
      for (option, added) in [("install", line), ("install", line), ("uninstall", "")] {
        #expect(bench.run("-autocomplete-" + option) == 0)
        #expect(try String(contentsOfFile: folder + "/.bashrc", encoding: .utf8) == "alias a=b\n" + added)
      }
    }
  }

  @Test func `a plan prints the command that does the same, and a launch in its time zone`() {
    let plan = #"{"JobModifyIndex":7,"NextPeriodicLaunch":"2099-01-02T00:00:00+09:00"}"#
    var bench = CommandBench(["PUT /v1/job/j/plan?namespace=blue": plan])
    bench.jobFile = "variable \"names\" {\n type = list(string)\n}\njob \"j\" {}\n"
    let words = ["job", "plan", "-namespace", "blue", "-preserve-counts", "-var", #"names=["a b","it's"]"#, "-"]
    #expect(bench.run(words: words) == 0)
    let line = #"nomad job run -check-index 7 -namespace="blue" -var='names=["a b","it'\''s"]' -preserve-counts -"#
    #expect(bench.output.contains("\n\(line)\n"), "\(bench.output)")
    #expect(bench.output.contains("next periodic launch would be at 2099-01-02T00:00:00+09:00 ("))
    #expect(unixNanoseconds("1970-01-01T09:00:01.5+09:00") == 1_500_000_000)
    #expect(unixSeconds("1970-01-01T00:00:00-01:30") == 5400)
  }

  @Test func `a job goes to the namespace and region that its file names`() {
    var bench = CommandBench(["PUT /v1/jobs?namespace=blue&region=east": "{}"])
    bench.variables = ["NOMAD_NAMESPACE": "red", "NOMAD_REGION": "west"]
    bench.jobFile = "job \"j\" {\n namespace = \"blue\"\n region = \"east\"\n}\n"
    #expect(bench.run("job run -detach -") == 0, "\(bench.errors)")
  }

  @Test func `a variable that is printed as HCL is stored again as it was`() throws {
    let items: JSONValue = ["a.b": "${x} %{y} $${z}", "c": "\"\\\n\u{7}é"]
    let stored: JSONValue = [
      "Namespace": "blue", "Path": "k", "Items": items, "CreateIndex": 1, "ModifyIndex": 1, "CreateTime": 1,
      "ModifyTime": 1,
    ]
    var bench = CommandBench(["GET /v1/var/k": stored.text(), "PUT /v1/var/k?namespace=blue": "{}"])
    #expect(bench.run("var get -out=hcl k") == 0)
    bench.jobFile = bench.output
    #expect(bench.run("var put -force -") == 0, "\(bench.errors)")
    let sent = try #require(bench.sent.last).drop { $0 != "{" }
    #expect(try JSONValue(parsing: Array(sent.utf8))["Items"] == items)
  }

  @Test func `a mistake in a variable's file is reported with its line`() {
    var bench = CommandBench()
    bench.jobFile = "path = \"k\"\nitems = \n"
    #expect(bench.run("var put -") == 1)
    #expect(bench.errors.hasPrefix("stdin:2,9-3,1: "), "\(bench.errors)")
  }

  @Test func `an item may come from standard input`() {
    var bench = CommandBench(["PUT /v1/var/k": "{}"])
    bench.jobFile = "secret"
    #expect(bench.run(#"var put -force k a=- b=\@x c="#) == 0)
    #expect(bench.sent.last?.contains(#""Items":{"a":"secret","b":"@x"}"#) == true, "\(bench.sent)")
  }

  @Test func `reverting a periodic job has nothing to monitor`() {
    var bench = CommandBench([
      "GET /v1/jobs?per_page=20&prefix=p": #"[{"ID":"p"}]"#, "PUT /v1/job/p/revert": #"{"EvalID":""}"#,
    ])
    #expect(bench.run("job revert p 0") == 0, "\(bench.errors)")
  }

  @Test func `a dispatched job is shown with its allocations`() {
    var bench = CommandBench([
      "GET /v1/jobs?per_page=20&prefix=d": #"[{"ID":"d"}]"#,
      "GET /v1/job/d": #"{"ID":"d","Dispatched":true,"ParameterizedJob":{}}"#, "GET /v1/job/d/summary": "{}",
      "GET /v1/job/d/allocations?all=false": "[]", "GET /v1/job/d/evaluations": "[]",
      "GET /v1/job/d/deployment": "null",
    ])
    #expect(bench.run("job status d") == 0)
    #expect(bench.output.contains("Parameterized = false") && bench.output.contains("\nAllocations\n"))
  }

  @Test func `a name that two namespaces have stops neither job`() {
    let jobs = #"[{"ID":"web","Namespace":"a"},{"ID":"web","Namespace":"b"}]"#
    var bench = CommandBench(["GET /v1/jobs?namespace=%2A&per_page=20&prefix=web": jobs])
    #expect(bench.run("job stop -namespace=* web") == 1)
    #expect(bench.errors.hasPrefix("Prefix \"web\" matched multiple jobs"), "\(bench.errors)")
  }
}
