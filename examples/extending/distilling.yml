base: teacher.yml
name: distilling
model_type: DistillingModel
imports: [my_lab.feature_net, my_lab.distilling]
network_g: {width: 8}
train:
  teacher: {weights: experiments/teacher, losses: [distill]}
  losses: {distill: {type: L1Loss, loss_weight: 0.5}}
