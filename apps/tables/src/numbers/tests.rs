use Decimal::{Comma, Point};

use super::*;

#[test]
fn signs_brackets_and_currencies_are_read_in_any_order() {
    for (currency, cells) in [
        (None, "-4.50|\u{2212}4.50|\u{2013}4.50|4.50-|4.50\u{2212}|(4.50)|( 4.50 )"),
        (Some("$"), "-$4.50|$-4.50|($4.50)|$(4.50)|$ (4.50)|$4.50-|-4.50$|- $4.50"),
        (Some("EUR"), "-4.50 €|4.50- €|4.50 €-|(4.50) EUR|EUR -4.50|-EUR4.50|-4.50\u{a0}EUR"),
        (Some("CHF"), "Fr. -4.50|CHF-4.50"),
    ] {
        for cell in cells.split('|') {
            let amount = Point.amount(cell.as_bytes()).expect(cell);
            assert_eq!((&*amount.number, amount.currency), ("-4.50", currency), "{cell}");
            assert_eq!(Evidence::of(cell.as_bytes()), Evidence::Proves(Point), "{cell}");
            assert_eq!(Point.read(cell.as_bytes()).is_some(), currency.is_none(), "{cell}");
        }
    }
    assert_eq!(Point.amount(b"$.50").unwrap().number, ".50");
    assert_eq!(Comma.read(b"1 234,50+").unwrap(), "1234.50");
    assert_eq!(Evidence::of(b"Fr. 5"), Evidence::None);
    assert_eq!(Evidence::of(b"$1,250"), Evidence::Ambiguous);
}

#[test]
fn other_text_around_digits_is_no_number() {
    // `5,-` is a price of five, and `65+` is a group of ages.
    for cell in "5,-|5.-|65+|(-5)|-5-|--5|(5|$5 €|$$5|$|$-|()|5 PCS|5 eur|5%|$5k|5 $ 5".split('|')
    {
        assert_eq!([Point, Comma].map(|mark| mark.amount(cell.as_bytes())), [None, None], "{cell}");
    }
}
