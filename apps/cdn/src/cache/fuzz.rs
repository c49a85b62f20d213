//! Fuzzing of the entity tags of compressed responses.

pub(crate) fn unmark_tags(request: &mut http::HeaderMap) {
    super::compression::unmark_tags(request);
}
