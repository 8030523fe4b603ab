"""The arguments of built-in data sets that enter the hash of results even when they have their default values.

Never change this list, because that would invalidate all stored results. Other arguments are hashed only if set.
"""

_COUNTED = {
    "CharadesDataset HumanEvaDataset NextFrameDataset": (
        "partition input_size frame_interval random_interval W H with_flow frames samples_per_clip allow_gaps "
        "deinterlace"
    ),
    "FMANetDataset": (
        "find_flow gt_size num_frame val_partition use_hflip use_vflip gt_downscale filename_tmpl clips "
        "exclude_clips frames allow_gaps deinterlace"
    ),
    "FMANetTestDataset": (
        "num_frame padding gt_frames val_partition gt_downscale filename_tmpl clips exclude_clips frames "
        "allow_gaps deinterlace"
    ),
    "MixedDataset": ("datasets"),
    "MovingMNISTDataset": ("partition input_size frames_ahead num_sequence W H"),
    "PairedImageDataset": ("gt_size use_hflip use_rot gt_downscale enlarge_small filename_tmpl"),
    "PairedStereoImageDataset": (
        "frame_packing gt_size gt_size_h gt_size_w use_hflip use_vflip use_rot flip_RGB random_offset"
    ),
    "PhotoClipDataset PhotoClipRecurrentDataset PhotoClipTestDataset": (
        "with_flow num_frame gt_size speed_range still_prob layer_range cut_prob downscale_range use_hflip use_rot"
    ),
    "PhotoStereoDataset": (
        "gt_size disparity_range layer_range slant_prob gain_range row_offset downscale_range use_hflip use_rot "
        "flip_RGB"
    ),
    "REDSDataset REDSRecurrentDataset": (
        "num_frame gt_size val_partition test_mode interval_list random_reverse use_hflip use_rot clips "
        "exclude_clips frames allow_gaps"
    ),
    "SingleImageDataset": ("deinterlace"),
    "VideoRecurrentTestDataset": (
        "num_frame gt_downscale filename_tmpl clips exclude_clips frames allow_gaps deinterlace"
    ),
    "VideoRecurrentTrainDataset VideoTrainDataset": (
        "num_frame gt_size interval_list random_reverse use_hflip use_rot gt_downscale filename_tmpl clips "
        "exclude_clips frames allow_gaps deinterlace"
    ),
    "VideoTestDataset": (
        "num_frame padding gt_downscale filename_tmpl clips exclude_clips frames allow_gaps deinterlace"
    ),
    "VideoTestVimeo90KDataset": ("num_frame clips exclude_clips"),
    "Vimeo90KDataset": ("num_frame gt_size random_reverse use_hflip use_rot clips exclude_clips"),
    "Vimeo90KRecurrentDataset": (
        "num_frame gt_size flip_sequence random_reverse use_hflip use_rot clips exclude_clips"
    ),
}
COUNTED = {name: frozenset(arguments.split()) for names, arguments in _COUNTED.items() for name in names.split()}
