//! Backups: their manifests, damage to their files, uploads and restores.
