import Base
import Testing
import Workload

@testable import Discovery

@Suite struct StableNameTests {
  private static let job = JobKey(id: "shop")
  private let short = "db." + SearchDomain.name(for: job)

  private func driver(isFailing: Bool = false) -> Driver {
    Driver(
      [1, 2].map { number in
        var instance = Driver.instance("db", number)
        instance.registration.jobID = Self.job.id
        instance.host.id = "node\(number)"
        instance.isFailing = isFailing
        return instance
      })
  }

  private func load(_ driver: inout Driver, hasRule: Bool = true, job: JobKey = job, runsOnce: Bool = false) {
    var names = PrivateNames(services: hasRule ? [(Self.job, "db", "10.95.192.77")] : [])
    names.addTask(at: "\(Driver.task)", job: job, owner: job, runsOnce: runsOnce)
    names.isFollowing = true
    names.unreached = ["node1"]
    driver.machine.setPrivateNames(names, at: driver.now, effects: &driver.effects)
    driver.wait(.zero)
  }

  @Test func `short and bare names give the stable address, and long ones the instances that the node reaches`() {
    var driver = driver()
    load(&driver)
    #expect(driver.ask(short) == [77])
    #expect(driver.ask("db") == [77])
    #expect(driver.ask("db.service.nomad") == [2])
    load(&driver, job: JobKey(namespace: "guests", id: "shop"))
    #expect(driver.ask("db") == [])
    #expect(driver.forwardedTo != nil)
  }

  @Test func `a name waits for its rule, but not for ever`() {
    var driver = driver()
    load(&driver, hasRule: false)
    driver.ask(short)
    driver.wait(NameServer.catalogTimeout)
    #expect(driver.status == .failure)
    driver.ask(short)
    #expect(driver.response == nil)
    load(&driver)
    #expect(driver.response?.last == 77)
  }

  @Test func `unhealthy instances answer only their own job, and no task that may be waiting for them`() {
    var driver = driver(isFailing: true)
    load(&driver)
    #expect(driver.ask(short) == [77])
    load(&driver, runsOnce: true)
    #expect(driver.ask(short) == [])
    load(&driver, job: JobKey(id: "blog"))
    #expect(driver.ask(short) == [])
  }
}
