use super::*;

/// 2026-07-01 12:00 UTC.
const NOON: i64 = 1_782_907_200_000;

fn zone(name: &str) -> Times {
    Times::new(None, Some(name)).unwrap()
}

#[test]
fn times_are_read_as_devices_and_logs_write_them() {
    let times = Times::default();
    let numbers = ["1357016400.25", "1357016400250", "1357016400250999", "1357016400250999999"];
    let dates = ["2013-01-01T00:00:00.25-05:00", "2013-01-01 05:00:00.2509"];
    for text in numbers.into_iter().chain(dates) {
        assert_eq!(times.parse(text), Ok(1_357_016_400_250), "{text}");
    }
    assert_eq!(times.parse("1969-12-31T23:59:59.9995Z"), Ok(-1));
    for text in [
        "01/Jul/2026:14:00:00 +0200",
        "[01/Jul/2026:12:00:00 +0000]",
        "Wed, 01 Jul 2026 12:00:00 GMT",
        "2026-07-01 12:00:00 UTC",
        "2026-07-01 13:00:00 +0100",
        " 2026/07/01 14:00 ",
        "1 Jul 2026 14:00",
        "2026-07-01 14:00",
    ] {
        assert_eq!(zone("europe/berlin").parse(text), Ok(NOON), "{text}");
    }
}

#[test]
fn a_time_with_several_meanings_names_the_flag() {
    let digits = ["20260701", "202607011200", "20260701120000", "20260701120000123"];
    let zones = ["2013-01-01T05:00[Asia/Tokyo]", "Wed, 01 Jul 2026 12:00:00 CEST"];
    let others = ["", "null", "-1", "1.x", "1/2/2013", "01/02/03"];
    for text in digits.into_iter().chain(zones).chain(others) {
        let error = Times::default().with_small_numbers().parse(text).expect_err(text);
        assert!(error.0.contains("--time-format"), "{error}");
    }
    for text in ["2026", "46204.5", "202607", "01072026"] {
        assert!(Times::default().parse(text).is_err(), "{text}");
    }
    assert_eq!(Times::default().with_small_numbers().parse("5"), Ok(5000));
}

#[test]
fn a_format_is_followed_or_refused() {
    let read = |format, text| Times::new(Some(format), Some("+02:00")).unwrap().parse(text);
    for (format, text) in [
        ("%Y%m%d%H%M", "202607011400"),
        ("%Y%m%d%H%M%S%f", "20260701140000000"),
        ("%m/%d/%y %I:%M %p", "7/1/26 2:00 PM"),
        ("%FT%TZ", "2026-07-01T12:00:00Z"),
        ("%FT%T%z", "2026-07-01T12:00:00Z"),
        ("%F %T.%f", "2026-07-01 14:00:00.000"),
        ("%F %R %Q", "2026-07-01 21:00 Asia/Tokyo"),
        ("%s", "1782907200"),
        ("unix-us", "1782907200000000"),
        ("excel", "46204,5833333333"),
    ] {
        assert_eq!(read(format, text), Ok(NOON), "{format}");
    }
    assert!(read("%d.%m.%Y", "01.07.26").is_err() && read("unix", "1782907200000").is_err());
    for format in ["", "yyyy-MM-dd", "%H:%M", "%b %d %T", "%F %I:%M", "%F %H:%m", "%F %T %Z", "%"] {
        assert!(Times::new(Some(format), None).is_err(), "{format}");
    }
    for name in ["", "Berlin", "UTC+2", "CEST", "local", "Etc/Unknown"] {
        assert!(Times::new(None, Some(name)).is_err(), "{name}");
    }
}

#[test]
fn periods_are_those_of_the_zone() {
    let label = |period: &str| {
        zone("Asia/Kolkata").label(period.parse().unwrap(), "2026-06-30T19:00:30Z").unwrap()
    };
    assert_eq!(label("1h"), "2026-07-01T00:00:00+05:30");
    let labels = ["day", "1w", "Month", "quarter", "1y"].map(label);
    assert_eq!(labels, ["2026-07-01", "2026-06-29", "2026-07", "2026-Q3", "2026"]);
}

#[test]
fn a_repeated_hour_is_an_error_only_where_it_matters() {
    let berlin = zone("Europe/Berlin");
    assert_eq!(berlin.label(Period::Day, "2026-10-25 02:30").unwrap(), "2026-10-25");
    assert!(berlin.label(Period::Hour, "2026-10-25 02:30").is_err());
    for (day, hours) in [("2026-03-29", 23), ("2026-10-25", 25)] {
        let (start, end) = berlin.calendar(Period::Day).bounds(berlin.parse(day).unwrap());
        assert_eq!(end - start, hours * 3_600_000);
    }
    // That day started at 01:00.
    assert_eq!(zone("America/Havana").label(Period::Day, "2026-03-08").unwrap(), "2026-03-08");
}

#[test]
fn steps_leave_no_gap_when_clocks_change() {
    for name in ["Europe/Berlin", "America/Havana", "Australia/Lord_Howe", "Pacific/Apia"] {
        let times = zone(name);
        let changes = times.zone.following("2011-01-01T00:00Z".parse().unwrap()).take(5);
        for change in changes.map(|change| millis(change.timestamp())) {
            for minutes in [15, 45, 120, 1440, 7 * 1440] {
                let grid = times.steps(Duration::from_secs(minutes * 60)).unwrap();
                for time in (-12..12).map(|step| change + step * 600_000) {
                    let (start, end) = grid.bounds(time);
                    assert!((start..end).contains(&time), "{name} {minutes} {time}");
                    assert_eq!([grid.bounds(start), grid.bounds(end - 1)], [(start, end); 2]);
                    assert_eq!(grid.bounds(end).0, end);
                }
            }
        }
    }
    assert!(zone("UTC").steps(Duration::from_secs(7 * 3600)).is_err());
}
