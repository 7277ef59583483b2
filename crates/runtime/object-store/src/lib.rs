//! One interface to S3, Google Cloud Storage, Azure and local directories.
