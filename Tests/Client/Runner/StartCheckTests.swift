import Base
import Client
import HTTP
import Testing

@testable import Runner

/// The transitions of a `ContainerMachine` between the creation of its container and the start.
@Suite struct StartCheckTests {
  private typealias Answer = Result<StartChecks.Finding, HTTPRequestFailure>

  private static let container: JSONValue = ["Image": "ab", "Config": ["WorkingDir": "/a/b"]]
  private static let portInUse = TaskFailure(.driver, "the port is in use")
  /// The probes for Podman 4, each with an answer that passes and one that does not.
  private static let steps: [(probe: StartChecks.Probe, good: StartChecks.Finding, bad: StartChecks.Finding)] = [
    (
      .describe("/v4.0.0/libpod/containers/c/json"), .description(container),
      .description(["Image": "ab", "Config": ["SystemdMode": true]])
    ),
    (.describe("/v4.0.0/libpod/images/ab/json"), .description([:]), .description(["Annotations": ["run.oci.a": "1"]])),
    (.rootFileSystem, .clear, .refusal(PodmanAdditions.refusal("a link"))),
    (.directory("/a"), .clear, .refusal(PodmanAdditions.workingDirectoryRefusal)),
    (.directory("/a/b"), .clear, .refusal(PodmanAdditions.workingDirectoryRefusal)),
    (.freePorts, .clear, .refusal(portInUse)),
  ]

  /// A machine on Podman 4 that has passed this many of `steps`, and whose next directive is still to be taken.
  private func machine(after count: Int) -> ContainerMachine {
    var machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false)
    machine.start()
    let checks = EngineProfile.podman4.startChecks(allowsPrivileged: false, isRootless: false, hasPorts: true)
    machine.handleImage(on: .podman4, checks: checks)
    machine.handle(.success(["Id": "c"]), to: .create, at: .start)
    while machine.nextDirective() != nil {}
    machine.handle(.success(.null), to: .inspect, at: .start)
    for step in Self.steps.prefix(count) {
      #expect(machine.nextDirective() == .probe(step.probe))
      machine.handle(.success(step.good), at: .start)
    }
    return machine
  }

  /// Answers the pending probe, and returns the directives that follow.
  private func answer(_ machine: inout ContainerMachine, with answer: Answer) -> [ContainerMachine.Directive] {
    _ = machine.nextDirective()
    machine.handle(answer, at: .start)
    var directives: [ContainerMachine.Directive] = []
    while let directive = machine.nextDirective() { directives.append(directive) }
    return directives
  }

  @Test func `a container starts when it has passed every check`() {
    var machine = machine(after: Self.steps.count)
    #expect(machine.nextDirective() == .sendRequest(.start))
  }

  @Test(arguments: 0..<6) func `a container that fails any check is removed without a start`(count: Int) {
    var machine = machine(after: count)
    #expect(answer(&machine, with: .success(Self.steps[count].bad)) == [.sendRequest(.remove)])
    machine.handle(.success(.null), to: .remove, at: .start)
    let hasFailed = if case .end(.failed)? = machine.nextDirective() { true } else { false }
    #expect(hasFailed)
  }

  @Test(arguments: [404, 409, 500]) func `a probe that the engine refuses is no pass`(status: Int) {
    var machine = machine(after: 2)
    let failure = HTTPRequestFailure(status: status, text: "no")
    #expect(answer(&machine, with: .failure(failure)) == [.sendRequest(.remove)])
  }

  @Test func `after a probe without an answer, the checks begin again`() {
    var machine = machine(after: 2)
    #expect(answer(&machine, with: .failure(HTTPRequestFailure(status: 0, text: "EOF"))).isEmpty)
    machine.handleTimeout(at: .start + .seconds(1))
    #expect(machine.nextDirective() == .sendRequest(.inspect))
    machine.handle(.success(["State": ["Status": "created"]]), to: .inspect, at: .start + .seconds(1))
    #expect(machine.nextDirective() == .probe(Self.steps[0].probe))
  }

  @Test func `nothing is looked for below a directory that is absent`() {
    var machine = machine(after: 3)
    #expect(answer(&machine, with: .success(.absent)) == [.probe(.freePorts)])
  }

  @Test func `a container whose image is not named is refused`() {
    var machine = machine(after: 0)
    #expect(answer(&machine, with: .success(.description(["Config": [:]]))) == [.sendRequest(.remove)])
  }

  @Test func `a stop during the checks prevents the start`() {
    var machine = machine(after: 5)
    machine.stop(signal: "", within: .seconds(5), at: .start)
    #expect(answer(&machine, with: .success(.clear)) == [.sendRequest(.remove)])
  }

  @Test func `only the operator's consent or a rootless engine spares a check`() {
    func checks(_ engine: EngineProfile, privileged: Bool = false, rootless: Bool = false) -> [StartCheck] {
      engine.startChecks(allowsPrivileged: privileged, isRootless: rootless, hasPorts: true)
    }
    #expect(checks(.podman5) == [.container, .image(passesAnnotations: false), .rootFileSystem, .freePorts])
    #expect(checks(.podman5, rootless: true) == [.container, .image(passesAnnotations: false), .freePorts])
    #expect(checks(.podman4, privileged: true) == [.freePorts] && checks(.docker) == [.freePorts])
  }
}
