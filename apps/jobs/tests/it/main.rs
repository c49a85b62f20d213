//! Integration tests of jobs and pipelines.

mod jobs;
