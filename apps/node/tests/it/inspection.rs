//! Routes that show the inner state of features.
