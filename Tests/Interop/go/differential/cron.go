package main

import (
	"time"

	"github.com/gorhill/cronexpr"
)

// No range of weekdays ends on Sunday: such a range is empty in this library, but not in Nomad's fork.
var schedules = grammar{
	"cron":    `<five> | <five> | <five> | <five> | <five> <year> | <minute> <five> <year> | <other>`,
	"other":   `@yearly | @annually | @monthly | @weekly | @daily | @hourly | @never | <minute> <hour> | <bad> <five>`,
	"bad":     `60 | */0 | */61 | x | -1 | 1- | L`,
	"five":    `<minute> <hour> <day> <month> <weekday>`,
	"low":     `1 | 2 | 3 | 5 | 7`,
	"minute":  `* | 05 | 0 | 59 | <low> | */<low> | <low>/20 | <low>-45 | 10-50/<low> | <low>,<minute>`,
	"hour":    `* | 0 | 23 | <low> | */<low> | <low>-17 | 9-23/<low> | <low>,<hour>`,
	"day":     `* | * | ? | 29 | 31 | <low> | */<low> | <low>-20 | L | LW | <low>W | 31W | 15,<day>`,
	"month":   `* | * | 12 | <low> | */<low> | FEB | mar-Oct | november | <low>,<month>`,
	"weekday": `* | * | ? | 0 | 7 | 3 | MON-fri | sunday | 1-5/2 | 3/2 | */2 | 5L | 0L | 2#1 | 6#5 | 4,<weekday>`,
	"year":    `* | 1999 | 2080 | 2096 | 2070-2099/<low> | 2085,2091`,
}

// The agent counts from the present, so a launch may pass while it is asked. The zones have no daylight saving time,
// which Nomad's fork of the library handles differently.
func tryCron() (input, library, agent string) {
	spec, name := schedules.expand("cron", 0), pick("UTC", "Asia/Kolkata", "Pacific/Honolulu")
	zone, err := time.LoadLocation(name)
	check(err)
	body := job("cron")
	body["Periodic"] = object{"Spec": spec, "SpecType": "cron", "TimeZone": name}
	for {
		library, agent = nextLaunch(spec, zone), refused
		var answer struct{ NextPeriodicLaunch time.Time }
		if ask("PUT", "/v1/job/cron/plan", object{"Job": body}, &answer) {
			agent = answer.NextPeriodicLaunch.Format(time.RFC3339)
		}
		if library == nextLaunch(spec, zone) {
			return spec + " in " + name, library, agent
		}
	}
}

func nextLaunch(spec string, zone *time.Location) string {
	schedule, err := cronexpr.Parse(spec)
	if err != nil {
		return refused
	}
	return schedule.Next(time.Now().In(zone)).Format(time.RFC3339)
}
