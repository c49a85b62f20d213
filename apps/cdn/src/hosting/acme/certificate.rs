//! A domain's certificate with its key, as it is stored and handed to other edges.
//!
//! An edge takes a certificate only if the key and the domain match. The certificate must also be
//! unexpired, and issued later than the one in use. If the edge can't write a certificate to disk,
//! it still uses the certificate and hands it on.

use std::sync::Arc;

use aether_listener::tls;
use anyhow::{Context as _, ensure};
use instant_acme::CertificateIdentifier;
use rustls::{
    pki_types::{CertificateDer, Der, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};
use x509_parser::extensions::ParsedExtension;

use super::schedule::Issue;
use crate::hosting::coverage::Leaf;

/// The largest chain and key, in bytes.
const MAX_PEM: usize = 64 << 10;

pub(super) struct Certificate {
    /// The chain and the key.
    pub(super) pem: String,
    pub(super) key: Arc<CertifiedKey>,
    pub(super) leaf: Leaf,
    pub(super) issue: Issue,
    /// The certificate's identifier at the CA (RFC 9773).
    pub(super) id: Option<CertificateIdentifier<'static>>,
}

impl Certificate {
    /// Checks that a certificate is for the domain, and that the key is the certificate's.
    pub(super) fn parse(domain: &str, pem: &str) -> anyhow::Result<Self> {
        ensure!(pem.len() <= MAX_PEM, "it has {} bytes, and the limit is {MAX_PEM}", pem.len());
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
        let first = chain.first().context("it holds no certificate")?;
        let leaf = Leaf::of(first)?;
        ensure!(leaf.is_for(domain), "the certificate isn't for {domain}");

        let (_, parsed) = x509_parser::parse_x509_certificate(first)?;
        let issuer = parsed.iter_extensions().find_map(|found| match found.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref(),
            _ => None,
        });
        let serial = parsed.raw_serial();
        let id = issuer.map(|key| {
            CertificateIdentifier::new(Der::from_slice(key.0), Der::from_slice(serial)).into_owned()
        });
        let serial = serial.iter().fold(0, |end, byte| end << 8 | u64::from(*byte));
        let issue = Issue { start: leaf.start, end: leaf.end, serial };

        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).context("it holds no key")?;
        let key = Arc::new(CertifiedKey::from_der(chain, key, &tls::provider())?);
        Ok(Self { pem: pem.to_owned(), key, leaf, issue, id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_needs_its_key_and_its_name() {
        let [shop, other] = ["*.shop.test", "other.test"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        let whole = shop.cert.pem() + &shop.key_pair.serialize_pem();
        assert!(Certificate::parse("*.shop.test", &whole).is_ok());
        assert!(Certificate::parse("shop.test", &whole).is_err());
        let unusable = [
            shop.cert.pem(),
            shop.key_pair.serialize_pem(),
            shop.cert.pem() + &other.key_pair.serialize_pem(),
            other.cert.pem() + &whole,
            whole[..whole.len() - 40].to_owned(),
            whole.clone() + &" ".repeat(MAX_PEM),
        ];
        for pem in unusable {
            assert!(Certificate::parse("*.shop.test", &pem).is_err(), "{pem}");
        }
    }
}
