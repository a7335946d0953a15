"""Logs, chains and snapshots on disk.

``writing``, ``executing`` and ``items`` make what a node stores. ``snapshots``, ``snapshot_files``,
``rotations`` and ``recoveries`` work on whole data folders. ``power`` and ``disks`` cut the power
and fill the disk.
"""
