"""Comparing and waiting."""
import time


class Failure(Exception):
    """Something is not as it should be, or not yet."""


def expect(found, wanted):
    if found != wanted:
        raise Failure(f"expected {wanted!r}, found {found!r}")


def expect_in(text, *parts):
    for part in parts:
        if part not in text:
            raise Failure(f"no {part!r} in {text!r}")


def eventually(attempt, seconds=90, pause=0.3):
    """Repeats `attempt` until it does not fail, and returns its result. After `seconds`, the last failure counts.

    Looking into an answer that is still null, or for an element that it still lacks, is a failure like any other.
    """
    end = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except (Failure, OSError) as failure:
            if time.monotonic() > end:
                raise Failure(f"after {seconds} s: {failure}") from failure
        except (LookupError, TypeError) as error:
            if time.monotonic() > end:
                raise Failure(f"after {seconds} s: {error!r}") from error
        time.sleep(pause)


def wait(what, condition, seconds=60, pause=0.1):
    """Returns the first true result of `condition`."""
    def attempt():
        if result := condition():
            return result
        raise Failure(f"still waiting for {what}")

    return eventually(attempt, seconds, pause)
