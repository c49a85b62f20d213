//! The labels by which a row of totals is recognized.

/// Labels in the usual languages of Europe, in lower case.
#[rustfmt::skip]
const LABELS: [&str; 68] = [
    "total", "totals", "grand total", "subtotal", "sub-total", "sum", "total general",
    "summe", "gesamt", "insgesamt", "gesamtsumme", "gesamtbetrag", "gesamtergebnis",
    "zwischensumme", "zusammen",
    "somme", "totaux", "sous-total", "total général",
    "totale", "totali", "totale complessivo", "subtotale", "somma",
    "totaal", "subtotaal", "eindtotaal",
    "suma", "suma total", "totales", "soma", "totais", "total geral",
    "summa", "totalt", "totalsumma", "i alt", "samtals", "yhteensä", "kokku", "kopā", "iš viso",
    "razem", "ogółem", "łącznie", "suma końcowa",
    "celkem", "součet", "celkový součet", "spolu", "celkom",
    "összesen", "végösszeg", "skupaj", "ukupno", "toplam", "genel toplam",
    "σύνολο", "συνολο",
    "итого", "итог", "общий итог", "всего", "разом", "всього", "усього", "общо", "укупно",
];

/// For the low bits of a label's first byte, a bit for those of its second. They are the same in
/// either case of ASCII.
const STARTS: [u32; 32] = {
    let mut starts = [0; 32];
    let mut index = 0;
    while index < LABELS.len() {
        let label = LABELS[index].as_bytes();
        starts[label[0] as usize % 32] |= 1 << (label[1] % 32);
        index += 1;
    }
    starts
};
const MAX_LABEL_BYTES: usize = 48;

/// Whether a cell is a common label of a totals row, such as `Total`, `Summe 2026:` or `Итого`.
#[inline]
pub fn is_totals_label(cell: &[u8]) -> bool {
    let [first @ b'A'..=u8::MAX, second, _, ..] = *cell else { return false };
    let may_be = !first.is_ascii() || STARTS[first as usize % 32] >> (second % 32) & 1 == 1;
    may_be && cell.len() <= MAX_LABEL_BYTES && str::from_utf8(cell).is_ok_and(is_label)
}

fn is_label(cell: &str) -> bool {
    let words = cell.split('(').next().unwrap_or(cell);
    let words = words.trim_end_matches(|c: char| !c.is_alphabetic());
    // A code such as that of `Total-17` has no space before its digits.
    let rest = &cell[words.len()..];
    (rest.is_empty() || rest.starts_with([' ', ':', '*', '.', '(']))
        && LABELS.contains(&&*words.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_known_in_any_case_and_longer_names_are_not() {
        for label in LABELS {
            for cell in [label.into(), label.to_uppercase() + ":", format!("{label} 2026 (EUR)")] {
                assert!(is_totals_label(cell.as_bytes()), "{cell}");
            }
        }
        for cell in ["", "Summer", "Total Energies", "Sumatra", "sum1", "total-17", "Иван"] {
            assert!(!is_totals_label(cell.as_bytes()), "{cell}");
        }
    }
}
