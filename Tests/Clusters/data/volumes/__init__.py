"""Dynamic host volumes, and the refusal of jobs that no node could run: on nomadd, on Nomad, and in mixed regions.

Every region has three servers with ACLs and two clients. Needs root, runc and busybox-static.
"""
from harness import in_turn, marks
from . import accidents, steps
from .region import Region

# The servers, of which the first leads, and the clients. True is Nomad.
REGIONS = {
    "nomadd": ([False] * 3, [False] * 2),
    "nomad": ([True] * 3, [True] * 2),
    "our-servers": ([False] * 3, [True, False]),
    "their-leader": ([True, False, False], [False, True]),
}


@marks.root
@marks.lasts(3)
@marks.peers("nomad")
@marks.each("name", REGIONS)
def test_volumes(options, name):
    region = Region(*REGIONS[name], options.bin, options.nomad)
    chosen = steps.STEPS + (accidents.STEPS if region.is_led_by_us else [])
    if name == "nomadd":
        chosen = [accidents.a_plugin_that_hangs_is_killed, *chosen]
    if options.nomad and name != "nomad":
        chosen.append(steps.the_other_program_takes_over)
    in_turn(chosen, region)
