//! The OpenAPI description, held against the route table and a running cluster.
