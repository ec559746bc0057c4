//! The web console in a headless browser.
