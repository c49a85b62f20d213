//! Kept for programs that call it before a tour.

/// Does nothing, and never fails.
#[deprecated(since = "0.1.2", note = "each stage that cuts links enters namespaces of its own")]
pub fn enter_namespace() -> std::io::Result<()> {
    Ok(())
}
