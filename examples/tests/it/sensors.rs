use crate::example;

#[test]
fn an_open_door_raises_the_alarm_and_a_spike_does_not() {
    let output = example("sensors").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let alarm = r#"12:04:00Z","subject":"freezers.fish","count":6,"mean":-7.000000,"max":-7}"#;
    assert!(text.lines().next().unwrap().ends_with(alarm), "{text}");
    assert!(text.contains(r#""reason":"late""#), "{text}");
}
