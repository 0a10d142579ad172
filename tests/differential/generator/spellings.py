"""Unusual ways to write a literal of a native type. Some are legal and some are not."""

from random import Random

from .natives import INTEGERS

_INTEGERS = "-0 007 128 -129 32768 2147483648 9223372036854775808 1.0 1e2 0x01 '1' '' true NaN".split()
_FRACTIONS = "1. 1.e2 1E+2 1e-2 -1e-50 1e39 00.5 16777217 0.30000000000000004 nan -NaN infinity '1.5' '' 0x".split()
_SPELLINGS = {
    "decimal": "1. 15e-1 00.5 -0 NaN '1.5' '' 0x".split(),
    "boolean": "TRUE False 1 'true' ''".split(),
    "ascii": ["'é'", "$$a'b$$", "1", "0x61"],
    "text": ["$$it's$$", "$$$$", "'a\tb'", "1", "0x61", "true"],
    "blob": "0XAB 0xAbCd 0xabc 'ab' '' 1".split(),
    "inet": "'::ffff:1.2.3.4' '0:0:0:0:0:0:0:1' '2001:DB8::1' '1.2.3.256' '1::2::3' '' 1 '::'".split(),
    "uuid": ["123E4567-E89B-42D3-A456-426614174000", "'123e4567-e89b-42d3-a456-426614174000'", "''", "1"],
    "timeuuid": ["123e4567-e89b-42d3-a456-426614174000", "minTimeuuid('2020-01-01')", "maxTimeuuid(0)", "''"],
    "date": "0 2147483648 4294967295 4294967296 -1 '2147483649' '2021-02-29' '2020-1-5' '0001-01-01' '' 1.5".split(),
    "time": "0 86399999999999 86400000000000 -1 '1' '8:3:1' '24:00:00' '10:60:00' '10:30' '10:30:00.' ''".split(),
    "duration": "P1Y2M3D PT1H30M P2W P0001-02-03T04:05:06 -P1D 1H 1w2d 3us 3µs 1d1d 1m1h '1h' 1 2147483648d".split(),
}


def spelling(random: Random, native: str) -> str:
    if native == "timestamp":
        return _timestamp(random)
    if native not in _SPELLINGS:
        return random.choice(_INTEGERS if native in INTEGERS or native == "counter" else _FRACTIONS)
    return random.choice(_SPELLINGS[native])


def _timestamp(random: Random) -> str:
    if random.random() < 0.15:
        return random.choice(["'1000'", "'-1000'", "''", "1.5", "'yesterday'", "9223372036854775807"])
    day = random.choice(["2020-02-29", "2021-07-01", "1969-12-31", "2021-13-01"])
    time = random.choice(["", "10:20", "10:20:30", "10:20:30.4", "10:20:30.456", "23:59:59.999", "10:61"])
    zone = random.choice(["", "", "Z", "+0100", "-08:00", "+05", " UTC", " +0100", " Europe/Berlin", " PST"])
    return f"'{day}{random.choice(' T') if time else ''}{time}{zone}'"
