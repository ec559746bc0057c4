//! Holds `openapi.json` against the routes and the errors.
