import Base

extension Function {
  static let times: [String: Function] = [
    "formatdate": Function([.init("format", .string), .init("time", .string)]) { _, values throws(FunctionError) in
      let time: DateTime
      do throws(DateTime.ParseError) {
        time = try DateTime(values[1].text)
      } catch {
        throw .argument(1, "write a time such as 2030-01-31T12:00:00Z (\(error.text))")
      }
      return .string(try format(time, by: values[0].text))
    },
    "timeadd": Function([.init("timestamp", .string), .init("duration", .string)]) { _, values throws(FunctionError) in
      let time: DateTime
      do throws(DateTime.ParseError) {
        time = try DateTime(values[0].text)
      } catch {
        throw .call("write a time such as 2030-01-31T12:00:00Z (\(error.text))")
      }
      do throws(ConversionError) {
        return .string(time.adding(try DurationText.parse(values[1].text)).text)
      } catch {
        throw .call(error.text)
      }
    },
  ]

  private static let months = [
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
  ]
  private static let weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"]

  /// Runs of one letter are verbs; text in single quotes is literal, and `''` is one `'`.
  private static func format(_ time: DateTime, by format: String) throws(FunctionError) -> String {
    var rest = Array(format.unicodeScalars)[...]
    var text = ""
    while let scalar = rest.first {
      if scalar == "'" {
        text += try literal(&rest)
      } else if scalar.properties.isAlphabetic, scalar.isASCII {
        let verb = rest.prefix { $0 == scalar }
        rest = rest[verb.endIndex...]
        text += try value(of: String(String.UnicodeScalarView(verb)), at: time)
      } else {
        text.unicodeScalars.append(scalar)
        rest.removeFirst()
      }
    }
    return text
  }

  private static func literal(_ rest: inout ArraySlice<Unicode.Scalar>) throws(FunctionError) -> String {
    rest.removeFirst()
    var text = String.UnicodeScalarView()
    if rest.first == "'" {
      rest.removeFirst()
      return "'"
    }
    while let scalar = rest.popFirst() {
      guard scalar == "'" else {
        text.append(scalar)
        continue
      }
      guard rest.first == "'" else { return String(text) }
      text.append("'")
      rest.removeFirst()
    }
    throw .argument(0, "close the quoted text with a second '")
  }

  private static func value(of verb: String, at time: DateTime) throws(FunctionError) -> String {
    let hour = time.local.hour % 12 == 0 ? 12 : time.local.hour % 12
    switch verb {
    case "YYYY": return time.local.year.digits(4)
    case "YY": return (time.local.year % 100).digits(2)
    case "M": return "\(time.local.month)"
    case "MM": return time.local.month.digits(2)
    case "MMM": return String(months[time.local.month - 1].prefix(3))
    case "MMMM": return months[time.local.month - 1]
    case "D": return "\(time.local.day)"
    case "DD": return time.local.day.digits(2)
    case "EEE": return String(weekdays[time.weekday].prefix(3))
    case "EEEE": return weekdays[time.weekday]
    case "h": return "\(time.local.hour)"
    case "hh": return time.local.hour.digits(2)
    case "H": return "\(hour)"
    case "HH": return hour.digits(2)
    case "AA": return time.local.hour < 12 ? "AM" : "PM"
    case "aa": return time.local.hour < 12 ? "am" : "pm"
    case "m": return "\(time.local.minute)"
    case "mm": return time.local.minute.digits(2)
    case "s": return "\(time.local.second)"
    case "ss": return time.local.second.digits(2)
    case "Z": return time.offset == 0 ? "Z" : time.offsetText(colon: true)
    case "ZZZ": return time.offset == 0 ? "UTC" : time.offsetText(colon: false)
    case "ZZZZ": return time.offsetText(colon: false)
    case "ZZZZZ": return time.offsetText(colon: true)
    default: throw .argument(0, "\"\(verb)\" is no part of a date\(rule(verb.first))")
    }
  }

  private static func rule(_ letter: Character?) -> String {
    switch letter {
    case "Y": "; write YY or YYYY for the year"
    case "M": "; write M, MM, MMM or MMMM for the month"
    case "D": "; write D or DD for the day"
    case "E": "; write EEE or EEEE for the weekday"
    case "h": "; write h or hh for hours up to 23"
    case "H": "; write H or HH for hours up to 12"
    case "A", "a": "; write \(letter == "A" ? "AA" : "aa") for the half of the day"
    case "m": "; write m or mm for minutes"
    case "s": "; write s or ss for seconds"
    case "Z": "; write Z, ZZZ, ZZZZ or ZZZZZ for the zone"
    default: ""
    }
  }
}
